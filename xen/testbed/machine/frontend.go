package machine

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"math/rand/v2"
	"net"
	"slices"
	"syscall"
	"time"

	"holdfast/engine/model"
	"holdfast/sim/disk"
	"holdfast/sim/guest"
	"holdfast/xen/disk/device"
	"holdfast/xen/disk/nbd/nbdtest"
	"holdfast/xen/hypervisor"
)

const (
	diskName = "xvda"
	// Each sector of the simulated machine takes one block of the real disk, padded with zeros, because real guests write whole blocks.
	sectorSize  = 4096
	diskSectors = 256
	// BlockSize is the unit in which guests write.
	BlockSize = sectorSize

	// requestTime is how long a request takes from the guest to the daemon; retryTime is the pause after a failure.
	requestTime = 50 * time.Microsecond
	retryTime   = 10 * time.Millisecond

	// scanID is the ID of the request with which a guest reads its whole disk when it starts. The simulated machine ignores its completion.
	scanID = math.MaxUint64
)

// frontend is a guest's disk driver together with the host's NBD client. It does one request at a time.
type frontend struct {
	device *blockDevice // nil: it has none yet
	queue  []*request
	busy   bool       // a request is under way
	sent   *request   // the newest one that was begun
	done   []*request // that the guest has not seen yet
	conn   net.Conn
}

func (f *frontend) disconnect() {
	if f.conn != nil {
		_ = f.conn.Close() // a pipe cannot fail to
		f.conn = nil
	}
}

type request struct {
	io   model.IO
	data []byte
	err  error
}

func newRequest(from *guest.DiskRequest) *request {
	r := &request{io: from.IO, data: make([]byte, from.IO.Count*sectorSize)}
	for i := range from.Data {
		putWords(r.data[i*sectorSize:], from.Data[i][:])
	}
	return r
}

// scramble replaces the padding of each block that is not blank with noise that follows from its data. A recovery stream is compressed,
// and scripts that slow its link down count on the size of a write.
func (r *request) scramble() {
	for block := range slices.Chunk(r.data, sectorSize) {
		if data := binary.Size(disk.Sector{}); !device.IsBlank(block) {
			_, _ = rand.NewChaCha8(sha256.Sum256(block[:data])).Read(block[data:]) // it never fails
		}
	}
}

func (d *domain) scanRequest() *request {
	return newRequest(&guest.DiskRequest{IO: model.IO{ID: scanID, Op: model.OpRead, Count: uint32(d.vm.config.Sectors)}})
}

// sectors returns the request's data as the simulated machine has them.
func (r *request) sectors() []disk.Sector {
	sectors := make([]disk.Sector, r.io.Count)
	for i := range sectors {
		getWords(sectors[i][:], r.data[i*sectorSize:])
	}
	return sectors
}

func (r *request) send(c *nbdtest.Client) error {
	at := int64(r.io.Sector) * sectorSize
	switch {
	case r.io.Op == model.OpRead:
		return c.Read(at, r.data)
	case r.io.Op == model.OpFlush:
		return c.Flush()
	case r.io.FUA:
		return c.WriteFUA(at, r.data)
	case r.io.Count > 1:
		// A driver may split a write. If each flush followed a single one, the daemon would predict them all, and none would be tested.
		if err := c.Write(at, r.data[:sectorSize]); err != nil {
			return err
		}
		return c.Write(at+sectorSize, r.data[sectorSize:])
	}
	return c.Write(at, r.data)
}

// serveDisk does the guest's requests until it ends. When the connection breaks it connects anew and sends the request again, as the kernel does.
func (d *domain) serveDisk() {
	var client *nbdtest.Client
	for r := d.nextRequest(); r != nil; r = d.nextRequest() {
		time.Sleep(requestTime)
		for {
			if client == nil {
				if client = d.connect(); client == nil {
					return
				}
			}
			r.err = r.send(client)
			if _, answered := errors.AsType[syscall.Errno](r.err); answered || r.err == nil {
				break
			}
			client = nil
			time.Sleep(retryTime)
		}
		d.complete(r)
		if r.err != nil {
			time.Sleep(retryTime)
		}
	}
}

// BeingWritten returns the data that a VM's guest on this host is writing to a range of its disk, or nil.
func (m *Machine) BeingWritten(name string, at int64, size int) []byte {
	m.lan.mu.Lock()
	defer m.lan.mu.Unlock()
	d := m.domain(name)
	if d == nil || d.disk.sent == nil || d.disk.sent.io.Op != model.OpWrite {
		return nil
	}
	r := d.disk.sent
	if at -= int64(r.io.Sector) * sectorSize; at < 0 || int(at)+size > len(r.data) {
		return nil
	}
	return r.data[at:][:size]
}

// await waits until a condition holds, and reports false if the guest ends first. The mutex is held.
func (d *domain) await(holds func() bool) bool {
	for d.ending == hypervisor.Alive {
		if holds() {
			return true
		}
		d.m.changed.Wait()
	}
	return false
}

// nextRequest waits for a request, and returns nil when the guest has ended.
func (d *domain) nextRequest() *request {
	d.m.lan.mu.Lock()
	defer d.m.lan.mu.Unlock()
	f := &d.disk
	if !d.await(func() bool { return len(f.queue) > 0 && (f.device != nil || d.vm.shared != nil) && d.executes() }) {
		return nil
	}
	r := f.queue[0]
	f.queue, f.busy, f.sent = f.queue[1:], true, r
	return r
}

// connect waits until a daemon serves the guest's device, and returns nil when the guest has ended.
func (d *domain) connect() *nbdtest.Client {
	for conn := d.dial(); conn != nil; conn = d.dial() {
		if client, err := nbdtest.New(conn); err == nil {
			return client
		}
		time.Sleep(retryTime)
	}
	return nil
}

func (d *domain) dial() net.Conn {
	d.m.lan.mu.Lock()
	defer d.m.lan.mu.Unlock()
	f := &d.disk
	f.disconnect()
	if !d.await(func() bool { return d.m.listenerOf(d.vm, f.device) != nil }) {
		return nil
	}
	f.conn = d.m.listenerOf(d.vm, f.device).dial()
	return f.conn
}

// complete gives the guest the outcome of a request.
func (d *domain) complete(r *request) {
	d.m.lan.mu.Lock()
	defer d.m.lan.mu.Unlock()
	if !d.live() {
		return
	}
	d.verify(r)
	d.disk.busy, d.disk.done = false, append(d.disk.done, r)
	d.m.changed.Broadcast()
	d.advance()
}

// verify keeps the checksums in the guest's memory up to date, and reports a read that contradicts them. They travel with the checkpoints, so
// after a failover the scan finds a disk that is behind the memory or ahead of it.
func (d *domain) verify(r *request) {
	if r.io.Op == model.OpRead && r.err != nil {
		return
	}
	for i := range uint64(r.io.Count) {
		sector, sum := r.io.Sector+i, max(1, crc32.ChecksumIEEE(r.data[i*sectorSize:][:sectorSize]))
		if r.err != nil {
			sum = 0 // a failed write may or may not be on the disk
		}
		if known := d.memory.checksum(sector); r.io.Op == model.OpRead && known != 0 && known != sum {
			d.report("R6", fmt.Sprintf("block %d of its disk is not as the guest last read or wrote it", sector))
		}
		d.memory.setChecksum(sector, sum)
	}
}
