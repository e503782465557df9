package placement

import (
	"time"

	"holdfast/engine/model"
)

// probeShutdown is the timeout of the guests that qualify creates. They hold no data, and nobody would power them off.
const probeShutdown = time.Minute

// ShutdownTimeout returns how long a guest may take to shut down before it is powered off, or 0 if it has no such limit.
func (c *Controller) ShutdownTimeout(id model.VMID) time.Duration {
	limit := c.Policies().VM(c.node.DefinedName(id)).ShutdownTimeout
	if limit == 0 && c.node.IsProbe(id) {
		return probeShutdown
	}
	return limit
}
