package hypervisor

import (
	"errors"
	"io"
)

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
