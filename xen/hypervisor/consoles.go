package hypervisor

import (
	"context"
	"errors"
	"io"
)

// ErrNoConsole is wrapped when a guest lacks the screen or serial port that is asked for.
var ErrNoConsole = errors.New("the guest has no such device")

// Consoles is a Hypervisor that connects to the screen and the serial console of a guest, by the name of its domain. The context bounds only
// the opening. Close interrupts a Read or Write of a connection.
type Consoles interface {
	// OpenScreen returns a connection to a VNC server (RFC 6143) that asks for no password. Several may be open at once.
	OpenScreen(ctx context.Context, name string) (io.ReadWriteCloser, error)
	// OpenSerial returns the guest's first serial port, or the console of a guest without emulated devices. Only one may be open at a time.
	OpenSerial(ctx context.Context, name string) (io.ReadWriteCloser, error)
}
