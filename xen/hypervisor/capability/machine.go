package capability

import (
	"errors"
	"io"
)

// GenerationIDSetter is a domain that may have Microsoft's VM Generation ID, by which a guest notices that its disks have gone back in time.
type GenerationIDSetter interface {
	// SetGenerationID comes before the guest's firmware has run. It does nothing if the guest has no such ID.
	SetGenerationID(id [16]byte) error
}

// RealTimeClock is an HVM domain's clock chip. Its offset is how many seconds it is ahead of UTC.
type RealTimeClock interface {
	// ClockOffset also works after the guest has shut down.
	ClockOffset() (int64, error)
	// SetClockOffset comes before the guest has run.
	SetClockOffset(seconds int64) error
}

// ErrNoAgent says that no program in the guest has the agent's port open. Nothing may be sent then, because its firmware may be reading.
var ErrNoAgent = errors.New("no guest agent is running")

// AgentPort is a domain that may have a serial port for QEMU's guest agent.
type AgentPort interface {
	// OpenAgent returns that port, or ErrNoAgent. Close interrupts a Read or Write.
	OpenAgent() (io.ReadWriteCloser, error)
}
