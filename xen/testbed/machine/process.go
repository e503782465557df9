package machine

import (
	"context"
	"time"

	"holdfast/xen/disk/device"
	"holdfast/xen/hypervisor"
	"holdfast/xen/member/journal"
	"holdfast/xen/testbed/storage"
)

// ErrKilled is what every call of a killed process returns.
var ErrKilled = storage.ErrRevoked

// Process is everything through which one daemon process reaches its machine.
type Process struct {
	m     *Machine
	mount *storage.Mount
	ctx   context.Context // ends when it is killed
	end   context.CancelFunc

	stopped   bool
	watchers  []func()
	listeners map[string]*listener // by path
	packets   packetSocket
}

// StartProcess kills the machine's process, if there is one, and returns a new one. Without power that is dead from the start.
func (m *Machine) StartProcess() *Process {
	p := &Process{m: m, mount: m.Storage.Mount(), listeners: map[string]*listener{}}
	p.ctx, p.end = context.WithCancel(context.Background())
	m.change(func() {
		if m.process != nil {
			m.process.kill()
		}
		if m.process = p; m.off {
			p.kill()
		}
	})
	return p
}

// Hypervisor returns the value for daemon.Config.Hypervisor.
func (p *Process) Hypervisor() hypervisor.Hypervisor { return host{p} }

// Journal returns the value for daemon.Config.Journal.
func (p *Process) Journal() journal.Storage { return p.mount.Journal() }

// Devices returns the value for daemon.Disks.Devices.
func (p *Process) Devices() device.Opener { return p.mount }

// Kill is SIGKILL: from now on every call fails without effect, including those that wait. Guests, plugs, tunnels and the page cache stay as they are.
func (p *Process) Kill() { p.m.change(p.kill) }

func (p *Process) kill() {
	p.end()
	p.mount.Revoke()
	p.watchers = nil
	clear(p.listeners)
	p.m.changed.Broadcast()
}

// Stop is SIGSTOP: every call waits until Continue.
func (p *Process) Stop() { p.m.change(func() { p.stopped = true }) }

// Continue is SIGCONT.
func (p *Process) Continue() { p.m.change(func() { p.stopped = false }) }

func (p *Process) paused() bool { return p.stopped || p.m.frozen }

// await waits until the process runs and a condition holds. The mutex is held.
func (p *Process) await(holds func() bool) error {
	for p.ctx.Err() == nil {
		if !p.paused() && holds() {
			return nil
		}
		p.m.changed.Wait()
	}
	return ErrKilled
}

// awaitContext also returns when a context ends.
func (p *Process) awaitContext(ctx context.Context, holds func() bool) error {
	if holds() {
		return nil
	}
	defer context.AfterFunc(ctx, func() { p.m.change(func() {}) })()
	if err := p.await(func() bool { return holds() || ctx.Err() != nil }); err != nil || holds() {
		return err
	}
	return ctx.Err()
}

// call is a call to the hypervisor or to the kernel's network stack. do runs with the mutex held.
func (p *Process) call(do func() error) error {
	p.m.lan.mu.Lock()
	defer p.m.lan.mu.Unlock()
	if err := p.await(func() bool { return !p.m.callsHang }); err != nil {
		return err
	}
	return do()
}

// sleep takes the time of a slow call. It ends early if the process is killed.
func (p *Process) sleep(d time.Duration) {
	select {
	case <-time.After(d):
	case <-p.ctx.Done():
	}
}

// query is a call that has a result.
func query[T any](p *Process, get func() T) (result T, err error) {
	err = p.call(func() error {
		result = get()
		return nil
	})
	return result, err
}
