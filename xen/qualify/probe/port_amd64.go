package probe

import (
	"runtime"

	"golang.org/x/sys/unix"
)

// readPort reads 32 bits from an I/O port.
func readPort(port uint16) (uint32, error) {
	runtime.LockOSThread() // the permission is the thread's
	defer runtime.UnlockOSThread()
	if err := unix.Ioperm(int(port), 4, 1); err != nil {
		return 0, err
	}
	return inl(port), nil
}

func inl(port uint16) uint32
