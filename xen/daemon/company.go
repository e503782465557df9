package daemon

import (
	"time"

	"holdfast/engine/model"
)

// company notices whether the data of several guests leave this host. They share a connection, so the other host must not let it wait for one guest's flush.
type company struct {
	last  model.VMID
	until model.Time // they are taken to go on
}

// stays is for how long another guest's data are expected after they were last seen.
const stays = 10 * time.Second

// lacks takes note of a guest's data, and reports whether no other guest has sent any of late.
func (c *company) lacks(vm model.VMID, now model.Time) bool {
	if c.last != vm && c.last != 0 {
		c.until = now.Add(stays)
	}
	c.last = vm
	return now >= c.until
}
