package plug

import (
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"
)

// Lease lets output pass until a time, including what waits. The plug must have no mark. A time in the past ends the lease, and so do
// Hold, Pass, Drop and Shut. Until one of them does, Spoke reports nothing new, even if the lease has run out: see Sent.
//
// The error wraps errors.ErrUnsupported if the kernel cannot enforce a lease. The plug then works as before.
func (p *Plug) Lease(until time.Time) error {
	return p.locked("lease", func() error {
		if p.gone || !time.Now().Before(until) {
			p.endLease()
			return nil
		}
		switch err := p.installBypass(); {
		case errors.Is(err, unix.ENODEV):
			p.gone = true
			return nil
		case err != nil:
			return fmt.Errorf("%w: %w", errors.ErrUnsupported, err)
		}
		p.thinner.Pass() // no mark would deliver a withheld ACK
		earlier := p.leaseEnd
		p.setLeaseEnd(until)
		if !time.Now().Before(earlier) { // older packets go first
			if err := p.releaseWaiting(until); err != nil {
				return err
			}
		}
		if err := p.bypass.openUntil(until); err != nil || time.Now().Before(earlier) {
			return err
		}
		return p.releaseWaiting(until) // those that have come in between
	})
}

// releaseWaiting releases all that waits, if the lease has not run out by the time that is marked. A mark cannot be taken back, so it
// otherwise stands for the next one.
func (p *Plug) releaseWaiting(until time.Time) error {
	if p.earlyMark {
		return nil
	}
	if err := p.buffer.mark(); err != nil {
		return err
	}
	if p.earlyMark = !time.Now().Before(until); p.earlyMark {
		return nil
	}
	return p.buffer.release()
}

// Sent reports whether the guest has sent anything since the last call. It is for the time of a lease.
func (p *Plug) Sent() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.bypass != nil && p.bypass.takeSent()
}

func (p *Plug) endLease() {
	if p.bypass != nil {
		p.bypass.expire()
		p.setLeaseEnd(time.Time{})
	}
}

// setLeaseEnd also switches the bell off for the time of a lease, because it makes the kernel copy every packet. Switching takes an RCU
// grace period, for which the caller should not wait.
func (p *Plug) setLeaseEnd(end time.Time) {
	leased, wasLeased := !end.IsZero(), !p.leaseEnd.IsZero()
	p.leaseEnd = end
	switch {
	case leased && !wasLeased:
		p.switching.Add(func() { p.bell.bind(p.index, unix.ETH_P_LOOP) }) // no Ethernet frame has that protocol
	case wasLeased && !leased:
		p.switching.Add(func() {
			p.bell.bind(p.index, unix.ETH_P_ALL)
			if p.Sent() {
				p.bell.ring()
			}
		})
	}
}

// installBypass is left to the first lease, so that a host without leases needs no BPF.
func (p *Plug) installBypass() (err error) {
	if p.bypass != nil {
		return nil
	}
	p.filters.Lock()
	defer p.filters.Unlock()
	if p.bypass, err = newBypass(); err != nil {
		return err
	}
	if p.dropsBPDUs {
		p.bypass.shared.dropBPDUs.Store(1)
	}
	if err = p.replaceFilter(); err != nil {
		p.bypass.close()
		p.bypass = nil
		return errors.Join(fmt.Errorf("attach a BPF program (module act_bpf): %w", err), p.replaceFilter())
	}
	return nil
}
