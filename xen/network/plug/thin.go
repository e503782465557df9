package plug

import (
	"errors"
	"fmt"

	"github.com/vishvananda/netlink"

	"holdfast/xen/network/plug/thinning"
)

// ThinAcks turns the thinning of TCP ACKs on or off. It suits checkpoints, and affects connections that begin later: see package thinning.
// After an error the plug works as before. A call that repeats the last one does nothing, even if that has failed. ThinAcks must not be
// called during or after Remove.
func (p *Plug) ThinAcks(on bool) error {
	p.thinningChange.Lock()
	defer p.thinningChange.Unlock()
	if on == p.thinningWanted {
		return nil
	}
	p.thinningWanted = on
	var thinner *thinning.Thinner
	if on {
		var err error
		if thinner, err = thinning.New(p.index, p.queue.Attrs().Index); err != nil { // marks and releases do not wait for this
			if _, missing := netlink.LinkByIndex(p.index); errors.As(missing, &netlink.LinkNotFoundError{}) {
				return nil // the NIC was unplugged
			}
			return fmt.Errorf("plug of %s: %w", p.nic, err)
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.thinner.Pass()
	p.thinner.Close()
	p.thinner = thinner
	return nil
}

// Streamed is thinning.Thinner.Streamed. It is 0 without ThinAcks.
func (p *Plug) Streamed() uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.thinner.Streamed()
}
