package memory

import (
	"maps"
	"slices"
)

// Domains implements hypervisor.Lister.
func (h *Host) Domains() ([]string, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Collect(maps.Keys(h.domains)), nil
}
