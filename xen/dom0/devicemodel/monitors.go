package devicemodel

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"

	"holdfast/xen/dom0/qmp"
)

// QEMU reads a command one byte at a time, and that would be three quarters of a checkpoint's pause. So each of the three commands is sent
// while the guest still runs, but for its last byte. A connection can hold one such command, so QEMU gets two more monitors.
const saveMonitor, contMonitor = "holdfast-save", "holdfast-cont"

// Monitors are the options with which the QEMU of a guest has those. Their sockets need a path, but are never reached by it.
func Monitors(guest string) []string {
	name := sha256.Sum256([]byte(guest))
	return MonitorsAt(fmt.Sprintf("/var/run/xen/qmp-%x-", name[:8]))
}

// MonitorsAt is Monitors with another beginning of those paths.
func MonitorsAt(prefix string) (options []string) {
	for _, id := range []string{saveMonitor, contMonitor} {
		options = append(options, "-chardev", "socket,id="+id+",path="+prefix+id+",server=on,wait=off", "-mon", "chardev="+id+",mode=control")
	}
	return options
}

// attach replaces a connection by one with such a monitor, unless QEMU was started without it.
func (m *Model) attach(ctx context.Context, monitor string, connection **qmp.Client) error {
	client, err := m.client.Attach(ctx, monitor)
	if err == nil {
		*connection = client
	}
	if _, refused := errors.AsType[*qmp.Error](err); refused {
		return nil
	}
	return err
}

func (m *Model) saveArguments() map[string]any {
	return map[string]any{"filename": m.path, "live": false} // not live: the disks stay this device model's
}

// PrepareNext makes the next Stop, Save and GoOn faster. It is for the time in which the guest runs. If it fails, so do they.
func (m *Model) PrepareNext() {
	if m.stopped {
		return // QEMU does not read
	}
	_ = m.client.Prepare("stop", nil)
	_ = m.saver.Prepare("xen-save-devices-state", m.saveArguments())
	_ = m.resumer.Prepare("cont", nil)
}

// next returns the connection for a command: its own, unless QEMU still owes a reply. Commands keep their order on one connection only.
func (m *Model) next(own *qmp.Client) *qmp.Client {
	if m.owing == nil {
		m.owing = own
	}
	return m.owing
}
