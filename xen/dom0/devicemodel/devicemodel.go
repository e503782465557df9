// Package devicemodel speaks with the device model of a domain: the QEMU that emulates a whole computer around a guest.
//
//	Open ──► Begin ──► Stop ──► Save ──► GoOn ──► Stop … End    of a guest that runs
//	     ──► Load                                               where QEMU was started to wait for a state
//	     ──► Watch ──► Stop ──► Save ──► GoOn ──► Unchanged …   whether that state can be reused
//	OpenScreen                                                 a VNC connection, whose input waits from Stop to GoOn
//
// Each of QEMU's sockets serves one client at a time. Open keeps the one that only xentop would use, and so stays out of the toolstack's way.
package devicemodel

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/xen/dom0/hypercall"
	"holdfast/xen/dom0/qmp"
	"holdfast/xen/hypervisor"
)

// ErrFailed is wrapped when a device model does not do what it was asked. If it is gone, its guest has no devices any more, and the error wraps
// hypervisor.ErrBroken too.
var ErrFailed = errors.New("the device model (QEMU) failed")

// The sockets that the toolstack has QEMU open.
const (
	keptSocket = "/var/run/xen/qmp-libxenstat-%d"
	toolSocket = "/var/run/xen/qmp-libxl-%d"
)

// patience is how long QEMU may take for one command. To stop, it completes its disk requests and flushes its disks. Until then it answers
// nothing on any socket, and afterwards it executes the commands that nobody waits for any more.
const patience = 10 * time.Second

// multiplier is the machine's timeout multiplier, or 0.
var multiplier atomic.Int64

// BePatient multiplies the time for one command, on all connections that this process opens from now on.
func BePatient(times int) { multiplier.Store(int64(times)) }

func commandTimeout() time.Duration { return patience * time.Duration(max(multiplier.Load(), 1)) }

// Model is the device model of one domain. It is not safe for concurrent use.
type Model struct {
	domain hypercall.Domain
	client *qmp.Client
	state  *os.File // what Save has QEMU write: memory of this process, so that nothing is left when it dies
	sink   *os.File // the same, as QEMU has it
	path   string   // where QEMU finds it
	saving *qmp.Pending

	saver, resumer *qmp.Client // see Monitors
	owing          *qmp.Client // whose last command has not been answered; nil: none

	timeout time.Duration // for one command
	stopped bool          // QEMU has not confirmed a GoOn since the last Stop, so that Stop's save may still be to come
	resumed chan struct{} // is closed when input may reach QEMU again; nil: it may. See checkpointed

	watcher     *watcher    // nil: Watch has not succeeded
	discChanged atomic.Bool // since the last Stop
}

// Open connects with a domain's device model.
func Open(d hypercall.Domain) (*Model, error) { return open(d, keptSocket) }

// OpenAt connects with a QEMU whose socket is elsewhere. Its path has %d in place of the domain's number.
func OpenAt(d hypercall.Domain, socket string) (*Model, error) { return open(d, socket) }

func open(d hypercall.Domain, socket string) (*Model, error) {
	return openWithin(d, socket, commandTimeout())
}

func openWithin(d hypercall.Domain, socket string, timeout time.Duration) (*Model, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	client, err := qmp.Dial(ctx, fmt.Sprintf(socket, d))
	if err != nil {
		return nil, failed(d, "connect", err)
	}
	return &Model{domain: d, client: client, saver: client, resumer: client, timeout: timeout}, nil
}

func failed(d hypercall.Domain, what string, err error) error {
	if errors.Is(err, qmp.ErrClosed) || errors.Is(err, syscall.ECONNREFUSED) { // nobody has the socket open any more
		err = fmt.Errorf("%w: %w", hypervisor.ErrBroken, err)
	}
	return fmt.Errorf("domain %d: %w: %s: %w", d, ErrFailed, what, err)
}

// Close ends the connection. The device model goes on as it is.
func (m *Model) Close() error {
	m.unregister()
	failures := []error{m.endWatch(), m.saver.Close(), m.resumer.Close(), m.client.Close()}
	for _, f := range []*os.File{m.state, m.sink} {
		if f != nil {
			failures = append(failures, f.Close())
		}
	}
	return errors.Join(failures...)
}

// Alive fails when the device model is gone.
func (m *Model) Alive() error { return wrap(m.domain, "be there", m.client.Err()) }

func (m *Model) do(what, command string, arguments, result any) error {
	ctx, cancel := context.WithTimeout(context.Background(), m.timeout)
	defer cancel()
	if err := m.client.Do(ctx, command, arguments, result); err != nil {
		return failed(m.domain, what, err)
	}
	return nil
}

// Begin has the device model tell the hypervisor what it changes in the guest's memory, and prepares for its state to be saved.
func (m *Model) Begin() error {
	if err := m.prepare(); err != nil {
		return failed(m.domain, "prepare to save its state", err)
	}
	return m.log(true)
}

// End takes Begin back, if the device model is still there.
func (m *Model) End() error {
	if m.Alive() != nil {
		return nil
	}
	return m.log(false)
}

func (m *Model) log(on bool) error {
	return m.do("log its dirty pages", "xen-set-global-dirty-log", map[string]bool{"enable": on}, nil)
}

// Stop makes the devices stand still. Nothing of them changes the guest's memory then. Their state is being saved when it returns.
func (m *Model) Stop() error {
	m.forgetState()
	if m.stopped { // QEMU shares the file's offset: a late save would move it after the Seek, and the next state would not start at 0
		if err := m.execute(m.client, "query-status", "finish the previous checkpoint"); err != nil {
			return err
		}
	}
	m.stopped = true
	m.holdInput()
	if _, err := m.sink.Seek(0, io.SeekStart); err != nil {
		return err
	}
	err := m.execute(m.client, "stop", "complete its disk requests and stop")
	if err != nil {
		return err
	}
	m.countBeforeSave()
	m.saving, err = m.next(m.saver).Begin("xen-save-devices-state", m.saveArguments())
	return wrap(m.domain, "save its state", err)
}

// execute runs a command of a checkpoint after all earlier ones.
func (m *Model) execute(own *qmp.Client, command, what string) error {
	p, err := m.next(own).Begin(command, nil)
	if err != nil {
		return failed(m.domain, what, err)
	}
	return m.wait(p, what)
}

// wait is for the last command.
func (m *Model) wait(p *qmp.Pending, what string) error {
	ctx, cancel := context.WithTimeout(context.Background(), m.timeout)
	defer cancel()
	err := p.Wait(ctx, nil)
	if err == nil {
		m.owing = nil
	}
	return wrap(m.domain, what, err)
}

// Save returns the state of the devices, which Stop made stand still.
func (m *Model) Save() ([]byte, error) {
	if err := m.wait(m.saving, "save its state"); err != nil {
		return nil, err
	}
	size, err := m.sink.Seek(0, io.SeekCurrent)
	if err != nil {
		return nil, err
	}
	state := make([]byte, size)
	if _, err := m.state.ReadAt(state, 0); err != nil {
		return nil, err
	}
	m.rememberState(state)
	return state, nil
}

// Continue lets the devices go on.
func (m *Model) Continue() error {
	defer m.releaseInput()
	if m.saving != nil {
		m.saving.Forget() // nobody may have waited for it
	}
	err := m.execute(m.resumer, "cont", "go on")
	m.stopped = m.stopped && err != nil
	return err
}

// prepare gives QEMU the file that its state goes to. QEMU wants one that can be written only.
func (m *Model) prepare() (err error) {
	m.register()
	if m.state, err = memory(); err != nil {
		return err
	}
	if m.sink, err = os.OpenFile(fmt.Sprintf("/proc/self/fd/%d", m.state.Fd()), os.O_WRONLY, 0); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), m.timeout)
	defer cancel()
	if m.path, err = m.client.AddFile(ctx, m.sink); err != nil {
		return err
	}
	if err := m.attach(ctx, saveMonitor, &m.saver); err != nil {
		return err
	}
	return m.attach(ctx, contMonitor, &m.resumer)
}

// memory returns an empty file that exists in memory only.
func memory() (*os.File, error) {
	fd, err := unix.MemfdCreate("device model", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), "the device model's state"), nil
}

// longestReconnect is the longest time between two attempts of QEMU's NBD client to reconnect (nbd/client-connection.c).
const longestReconnect = 16 * time.Second

// Continue lets the devices of a domain go on, whoever stopped them. If that was a daemon that has ended, QEMU may still be waiting for that
// daemon's disks, and answers only when it has reconnected to them.
func Continue(d hypercall.Domain) error {
	m, err := openWithin(d, toolSocket, longestReconnect+commandTimeout())
	if err != nil {
		return err
	}
	return errors.Join(m.Continue(), m.Close())
}

// Wake wakes a guest that has suspended to RAM. It fails for one that is awake.
func Wake(d hypercall.Domain) error {
	m, err := open(d, toolSocket)
	if err != nil {
		return err
	}
	return errors.Join(m.wake(), m.Close())
}

func (m *Model) wake() error { return m.do("wake the guest", "system_wakeup", nil, nil) }
