package memory

import (
	"maps"

	"holdfast/engine/model"
)

// forget drops what is remembered of a domain that was destroyed. The caller holds mu.
func (h *Host) forget(name string) {
	maps.DeleteFunc(h.remembered, func(_ model.VMID, r remembered) bool { return r.name == name })
}
