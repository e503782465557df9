package volume

import (
	"errors"
	"net"

	"holdfast/xen/disk"
	"holdfast/xen/disk/layout"
)

// readEarly answers a read from the local copy if its domain has not started, and reports whether it does. The engine serves only a
// started domain, and a domain does not start before its boot loader or its device model has read the disk.
func (f *frontend) readEarly(r *request) bool {
	switch domains := f.v.guest.Domains(); {
	case !domains.Running || domains.Creating:
		f.v.readForToolstack(r, !domains.Running)
	case domains.Resuming:
		f.readWhileResuming(r)
	default:
		return false
	}
	return true
}

// readForToolstack serves a domain that is being created. For a standby domain the data may be stale, and is zeros as long as there is
// no copy. Any other failure is an error: a guest must not boot from zeros.
func (v *Volume) readForToolstack(r *request, standby bool) {
	v.readLocal(r, func(data []byte, err error) {
		if err != nil && !(standby && errors.Is(err, errNotOpen)) {
			v.env.Failed("read the disk while the domain is created", err)
			r.Reply(errIO)
			return
		}
		r.Reply(nil, data)
	})
}

// readWhileResuming serves a twin that loads its state. QEMU reads from each disk then, and after a transparent checkpoint so does the guest's
// backend. The copy is exactly that of the checkpoint, because all writes wait for Serve. A read that fails is left to the engine, which
// may have another copy.
func (f *frontend) readWhileResuming(r *request) {
	f.v.readLocal(r, func(data []byte, err error) {
		if err == nil {
			r.Reply(nil, data)
		} else if !f.v.node.Post(func() { f.queue(r) }) {
			r.Reply(net.ErrClosed)
		}
	})
}

// readLocal reads the local copy, with the writes of all checkpoints that were applied. It calls done outside the loop.
func (v *Volume) readLocal(r *request, done func([]byte, error)) {
	data, parts, held := make([]byte, r.Length), v.parts, &v.held.writes
	result := v.startDetached(func(c *disk.Copy) error {
		if err := held.Settle(c, false); err != nil {
			return err
		}
		for read := 0; read < r.Length; {
			at, contiguous := layout.Place(parts, r.disk, r.Offset+int64(read))
			n := int(min(contiguous, int64(r.Length-read)))
			if err := c.Read(uint64(at)/disk.Sector, data[read:read+n]); err != nil {
				return err
			}
			read += n
		}
		return nil
	})
	go func() { done(data, <-result) }()
}
