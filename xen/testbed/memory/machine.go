package memory

import (
	"encoding/binary"
	"strconv"

	"holdfast/xen/hypervisor"
	"holdfast/xen/hypervisor/xlcfg"
)

// The first page has these, so that a twin gets them with its checkpoint.
const atGenerationID, atClockOffset = 64, 80

// SetGenerationID gives the guest a VM Generation ID, whatever its configuration says.
func (d *Domain) SetGenerationID(id [16]byte) error { return d.setPlatformBytes(atGenerationID, id[:]) }

// GenerationID returns the one that the guest sees.
func (d *Domain) GenerationID() [16]byte {
	d.mu.Lock()
	defer d.mu.Unlock()
	return [16]byte(d.pages[0][atGenerationID:])
}

// SetClockOffset sets the real-time clock, as the daemon does before a boot, or the guest at any time.
func (d *Domain) SetClockOffset(seconds int64) error {
	return d.setPlatformBytes(atClockOffset, binary.LittleEndian.AppendUint64(nil, uint64(seconds)))
}

// ClockOffset returns how many seconds that clock is ahead of UTC.
func (d *Domain) ClockOffset() (int64, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.gone {
		return 0, hypervisor.ErrGone
	}
	return int64(binary.LittleEndian.Uint64(d.pages[0][atClockOffset:])), nil
}

// configureClock applies rtc_timeoffset, as the toolstack does.
func (d *Domain) configureClock(config string) {
	c, _ := xlcfg.Parse(config) // a test may have a configuration of any kind
	if seconds, err := strconv.ParseInt(c.Text("rtc_timeoffset"), 10, 64); err == nil {
		_ = d.SetClockOffset(seconds) // the domain has just been created
	}
}

func (d *Domain) setPlatformBytes(at int, value []byte) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.gone {
		return hypervisor.ErrGone
	}
	copy(d.pages[0][at:], value)
	d.dirty[0] = d.dirty[0] || d.on
	return nil
}
