package dom0

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"

	"holdfast/xen/dom0/devicemodel"
	"holdfast/xen/dom0/hypercall"
	"holdfast/xen/dom0/xenstore"
	"holdfast/xen/hypervisor"
)

// consoleLock is the file that "xl console" locks, by the number of the domain.
const consoleLock = "/var/lock/xenconsole.%d"

// OpenScreen implements hypervisor.Consoles.
func (h *Dom0) OpenScreen(ctx context.Context, name string) (io.ReadWriteCloser, error) {
	d, emulated, err := h.findRunning(name)
	if err != nil {
		return nil, err
	}
	if !emulated {
		return nil, hypervisor.ErrNoConsole
	}
	return devicemodel.OpenScreen(ctx, d)
}

// OpenSerial implements hypervisor.Consoles. It opens the terminal that "xl console" would, by a node that the guest cannot write.
func (h *Dom0) OpenSerial(_ context.Context, name string) (io.ReadWriteCloser, error) {
	d, emulated, err := h.findRunning(name)
	if err != nil {
		return nil, err
	}
	node := "console/tty"
	if emulated {
		node = "serial/0/tty"
	}
	path, err := h.store.Read(fmt.Sprintf("/local/domain/%d/%s", d, node))
	switch {
	case emulated && errors.Is(err, xenstore.ErrMissing):
		return nil, hypervisor.ErrNoConsole
	case err != nil:
		return nil, err
	case path == "":
		return nil, errors.New("xenconsoled has not given it a terminal; check that this service runs")
	}
	return openTerminal(d, path, fmt.Sprintf(consoleLock, d))
}

// OpenAgent implements hypervisor.AgentPort.
func (d *domain) OpenAgent() (io.ReadWriteCloser, error) {
	path, err := d.host.store.Read(fmt.Sprintf("/local/domain/%d/serial/1/tty", d.number))
	if err != nil {
		return nil, err
	}
	// This also shows that the terminal is still that of this guest's QEMU.
	if isOpen, err := devicemodel.SecondPortIsOpen(d.number); err != nil || !isOpen {
		return nil, cmp.Or(err, hypervisor.ErrNoAgent)
	}
	f, err := os.OpenFile(path, os.O_RDWR|unix.O_NOCTTY|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	return devicemodel.BetweenCheckpoints(d.number, f), nil
}

func (h *Dom0) findRunning(name string) (d hypercall.Domain, emulated bool, err error) {
	d, found, err := h.tools.Find(name)
	if err != nil {
		return 0, false, err
	}
	if !found {
		return 0, false, hypervisor.ErrGone
	}
	info, err := h.xen.Info(d)
	return d, info.Emulated, err
}

// terminal is a guest's pseudo-terminal with its lock. Two readers would each get a part of the output.
type terminal struct {
	io.ReadWriteCloser
	lock *os.File
}

func (t terminal) Close() error { return errors.Join(t.ReadWriteCloser.Close(), t.lock.Close()) }

// openTerminal leaves the terminal's mode as it is: QEMU and xenconsoled both make it raw.
func openTerminal(d hypercall.Domain, path, lockFile string) (io.ReadWriteCloser, error) {
	lock, err := os.OpenFile(lockFile, os.O_RDWR|os.O_CREATE|unix.O_NOFOLLOW, 0o600)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		if errors.Is(err, unix.EWOULDBLOCK) {
			err = errors.New(`"xl console" has it open`)
		}
		return nil, errors.Join(err, lock.Close())
	}
	f, err := os.OpenFile(path, os.O_RDWR|unix.O_NOCTTY|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	return terminal{devicemodel.BetweenCheckpoints(d, f), lock}, nil
}
