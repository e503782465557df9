package memory

import (
	"encoding/binary"
	"fmt"
	"time"

	"holdfast/xen/disk/nbd/nbdtest"
)

// A guest with a disk writes each count there before it tells anybody. It has the count in memory as well, so it finds out if memory and disk are not of
// the same instant.

// GiveDisks has the guests of this host that are made from now on use disks, each served on a socket.
func (h *Host) GiveDisks(socket func(guest string) string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.disks = socket
}

// Where the first page has what the guest knows.
const (
	atCount   = 0 // what it has counted
	atWriting = 8 // 1: that is on its way to the disk
)

// Counted returns the count that is in the guest's memory.
func (d *Domain) Counted() uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return binary.LittleEndian.Uint64(d.pages[0][atCount:])
}

// count counts once more, and has it written to the disk if there is one.
func (d *Domain) count() (count uint64, writes bool) {
	count = binary.LittleEndian.Uint64(d.pages[0][atCount:]) + 1
	binary.LittleEndian.PutUint64(d.pages[0][atCount:], count)
	if d.disk == "" {
		return count, false
	}
	d.pages[0][atWriting] = 1
	return count, true
}

// write writes a count to the disk, which has the one before it. again: it was on its way when the guest stood still, and may be there.
func (d *Domain) write(count uint64, again bool, then func()) {
	page := make([]byte, 4096)
	if !d.onDisk(func(c *nbdtest.Client) error { return c.Read(0, page) }) {
		return
	}
	if found := binary.LittleEndian.Uint64(page); found != count-1 && !(again && found == count) {
		d.host.network.complain(fmt.Sprintf("guest %s has counted to %d, and finds %d on its disk", d.name, count-1, found))
	}
	binary.LittleEndian.PutUint64(page, count)
	if !d.onDisk(func(c *nbdtest.Client) error { return c.Write(0, page) }) {
		return
	}
	if count%3 == 0 && !d.onDisk((*nbdtest.Client).Flush) {
		return
	}
	for !d.finish(then) {
		time.Sleep(time.Millisecond) // it stands still, and cannot see that its write is done
	}
}

// finish has the guest see that its write is done, and reports whether it did, or never will.
func (d *Domain) finish(then func()) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.gone || !d.on {
		return true
	}
	if d.stands {
		return false
	}
	d.pages[0][atWriting], d.dirty[0] = 0, true
	then()
	return true
}

// onDisk does something with the disk, again if its server went away. It returns false if the guest has ended.
func (d *Domain) onDisk(do func(*nbdtest.Client) error) bool {
	dial := d.host.network.DialDisk
	if dial == nil {
		dial = nbdtest.Dial
	}
	for ; ; time.Sleep(10 * time.Millisecond) {
		d.mu.Lock()
		gone := d.gone
		d.mu.Unlock()
		if gone {
			return false
		}
		c, err := dial(d.disk)
		if err != nil {
			continue
		}
		err = do(c)
		_ = c.Close()
		if err == nil {
			return true
		}
	}
}

// resume goes on with a boot or a write that was on its way.
func (d *Domain) resume() {
	if d.booting() {
		go d.boot()
	}
	if d.disk != "" && d.pages[0][atWriting] != 0 {
		go d.write(binary.LittleEndian.Uint64(d.pages[0][atCount:]), true, func() {})
	}
}

func (n *Network) complain(what string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.complaints = append(n.complaints, what)
}

// Complaints are what guests found wrong.
func (n *Network) Complaints() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.complaints
}
