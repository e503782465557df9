package dom0

import (
	"fmt"
	"strconv"
	"strings"

	"holdfast/xen/hypervisor"
)

// describeProcessor adds what guests see of the host's processor. mhz is cpu_mhz of "xl info".
func (h *Dom0) describeProcessor(r *hypervisor.Release, mhz string) error {
	features, err := h.xen.GuestFeatures()
	if err != nil {
		return err
	}
	words := make([]string, len(features))
	for i, word := range features {
		words[i] = fmt.Sprintf("%08x", word)
	}
	r.Features = strings.Join(words, ":")
	if rate, err := strconv.ParseFloat(mhz, 64); err == nil {
		r.MHz = int(rate)
	}
	return nil
}
