package dom0

import (
	"encoding/binary"
	"errors"
	"fmt"

	"holdfast/xen/dom0/xenstore"
)

// SetGenerationID implements hypervisor.Domain. The toolstack writes the node for a guest with ms_vm_genid, and hvmloader
// copies it into the guest's memory, with which a twin gets it.
func (d *domain) SetGenerationID(id [16]byte) error {
	node := fmt.Sprintf("/local/domain/%d/platform/generation-id", d.number)
	if _, err := d.host.store.Read(node); errors.Is(err, xenstore.ErrMissing) {
		return nil
	} else if err != nil {
		return err
	}
	return d.host.store.Write(node, fmt.Sprintf("%d:%d", binary.LittleEndian.Uint64(id[:8]), binary.LittleEndian.Uint64(id[8:])))
}

// ClockOffset implements hypervisor.RealTimeClock.
func (d *domain) ClockOffset() (int64, error) { return d.host.xen.TimeOffset(d.number) }

// SetClockOffset implements hypervisor.RealTimeClock.
func (d *domain) SetClockOffset(seconds int64) error {
	return d.host.xen.SetTimeOffset(d.number, seconds)
}
