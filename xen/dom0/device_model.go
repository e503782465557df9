package dom0

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"time"

	"holdfast/xen/dom0/devicemodel"
	"holdfast/xen/dom0/hypercall"
	"holdfast/xen/hypervisor"
)

// CheckDeviceModel implements hypervisor.Domain.
func (d *domain) CheckDeviceModel(ctx context.Context) error {
	info, err := d.host.xen.Info(d.number)
	if err != nil || !info.Emulated {
		return err
	}
	failure := devicemodel.Ping(ctx, d.number)
	if failure == nil || ctx.Err() != nil {
		return failure
	}

	// A socket can be busy or deleted, so only the process shows whether QEMU is gone.
	r := nodeReader{store: d.host.store}
	pid := r.read(fmt.Sprintf("/local/domain/%d/image/device-model-pid", d.number))
	version := r.read(fmt.Sprintf("/libxl/%d/dm-version", d.number))
	if pid == "" || version != "qemu_xen" {
		return r.err // one in a stub domain, or the traditional one, has no such socket
	}
	if !deviceModelExited(pid, d.number) {
		return failure
	}
	if dead, err := guestIsDead(ctx, d.host.xen, d.number); dead && err == nil {
		return fmt.Errorf("%w: %w", hypervisor.ErrBroken, hypervisor.ErrDeviceModelExited)
	}
	return hypervisor.ErrDeviceModelExited
}

// deviceModelExited reports whether a process is gone, is a zombie, or has left its ID to another program.
func deviceModelExited(pid string, d hypercall.Domain) bool {
	arguments, err := os.ReadFile("/proc/" + pid + "/cmdline")
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	return !strings.Contains(string(arguments), fmt.Sprintf("\x00-xen-domid\x00%d\x00", d))
}

// guestInspector is the part of hypercall.Xen that guestIsDead uses.
type guestInspector interface {
	Info(hypercall.Domain) (hypercall.Info, error)
	HasDrivers(hypercall.Domain) (bool, error)
	RunState(hypercall.Domain, uint32) (hypercall.RunState, error)
}

// stuckAfter is far longer than Xen's scheduler lets a vCPU wait.
const stuckAfter = 10 * time.Second

// guestIsDead reports whether a guest whose device model has exited can no longer serve. One with PV drivers goes on until it touches
// an emulated device, such as its serial port. That vCPU then waits for ever, and the others soon wait for it.
func guestIsDead(ctx context.Context, xen guestInspector, d hypercall.Domain) (bool, error) {
	info, err := xen.Info(d)
	if err != nil {
		return false, err
	}
	if info.Shutdown {
		return info.Reason == hypercall.Suspended, nil // it cannot resume; any other reason is the guest's own, and must be honoured
	}
	if drivers, err := xen.HasDrivers(d); err != nil || !drivers {
		return err == nil, err
	}

	waiting := map[uint32]hypercall.RunState{}
	for vcpu := range info.VCPUs {
		state, err := xen.RunState(d, vcpu)
		if err != nil {
			return false, err
		}
		if state.Online && !state.Idle && !state.Running {
			waiting[vcpu] = state
		}
	}
	if len(waiting) == 0 {
		return false, nil
	}
	select {
	case <-time.After(stuckAfter):
	case <-ctx.Done():
		return false, ctx.Err()
	}
	if info, err := xen.Info(d); err != nil || info.Paused || info.Shutdown {
		return false, err
	}
	for vcpu, before := range waiting {
		if now, err := xen.RunState(d, vcpu); err == nil && now == before {
			return true, nil
		}
	}
	return false, nil
}
