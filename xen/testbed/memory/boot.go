package memory

import (
	"time"

	"holdfast/xen/disk/nbd/nbdtest"
)

// atBooted is where the first page has a 1 once the guest has read its disk. A twin gets it with the memory, and so does not boot.
const atBooted = 16

// BootFromDisk has the guests with a disk that Create makes from now on behave like a database. After a boot they are silent for
// that long, which must be more than 0, and then continue from the count on their disk. Other guests begin at 0.
func (h *Host) BootFromDisk(takes time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.bootTime = takes
}

// booting reports whether the guest has yet to read its disk. mu is held.
func (d *Domain) booting() bool {
	return d.bootTime > 0 && d.disk != "" && d.pages[0][atBooted] == 0
}

// boot reads the count from the disk, and then serves the last request that came meanwhile.
func (d *Domain) boot() {
	time.Sleep(d.bootTime)
	page := make([]byte, 4096)
	if !d.onDisk(func(c *nbdtest.Client) error { return c.Read(0, page) }) {
		return
	}
	booted := func() {
		copy(d.pages[0][atCount:], page[:8])
		d.pages[0][atBooted] = 1
		if d.early != nil {
			d.handle(d.early)
		}
	}
	for !d.finish(booted) {
		time.Sleep(time.Millisecond) // it stands still for a checkpoint
	}
}
