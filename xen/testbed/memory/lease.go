package memory

import "time"

// lease is that of a Card, under its lock.
type lease struct {
	end  time.Time // zero: there is none, not even one that has run out
	sent bool
}

// Lease lets output pass until a time, as plug.Plug does.
func (c *NIC) Lease(until time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !time.Now().Before(until) {
		c.endLease()
		return nil
	}
	c.lease.end = until
	c.leave(len(c.queue))
	return nil
}

// Sent reports whether the guest has sent anything under a lease since the last call.
func (c *NIC) Sent() (sent bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	sent, c.lease.sent = c.lease.sent, false
	return sent
}

func (c *NIC) endLease() {
	if c.lease.sent {
		c.ring()
	}
	c.lease = lease{}
}
