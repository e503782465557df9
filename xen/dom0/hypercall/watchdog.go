package hypercall

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"

	"holdfast/xen/hypervisor"
)

// The numbers of xen.h, sched.h, kexec.h and version.h.
const (
	schedWatchdog  = 6
	callKexec      = 37
	kexecStatus    = 6
	kexecTypeCrash = 1

	callVersion        = 17
	versionCommandLine = 9
	commandLineBytes   = 1024
)

// AllocateTimer starts a free watchdog timer of the calling domain, and returns its number. A domain has two, and Xen does not record
// who allocated them. When one of dom0's expires, Xen starts its crash kernel if it has one, and otherwise restarts the machine.
func (x *Xen) AllocateTimer(seconds uint32) (int, error) {
	timer, err := x.watchdog(0, seconds)
	switch {
	case errors.Is(err, unix.ENOSPC):
		return 0, hypervisor.ErrNoTimer
	case err != nil:
		return 0, fmt.Errorf("allocate a watchdog timer: %w", err)
	}
	return timer, nil
}

// SetTimer restarts an allocated watchdog timer. With 0 seconds it stops the timer and frees it.
func (x *Xen) SetTimer(timer int, seconds uint32) error {
	if timer < 1 { // Xen would allocate one
		return fmt.Errorf("there is no watchdog timer %d", timer)
	}
	if _, err := x.watchdog(uint32(timer), seconds); err != nil {
		return fmt.Errorf("set watchdog timer %d: %w", timer, err)
	}
	return nil
}

func (x *Xen) watchdog(timer, seconds uint32) (int, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	order.PutUint32(x.args, timer)
	order.PutUint32(x.args[4:], seconds)
	return x.call(callSched, schedWatchdog, address(x.args))
}

// CrashKernelLoaded reports whether Xen has a crash kernel, as after kexec -p.
func (x *Xen) CrashKernelLoaded() (bool, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.args[0] = kexecTypeCrash
	loaded, err := x.call(callKexec, kexecStatus, address(x.args))
	if err != nil && !errors.Is(err, unix.ENOSYS) && !errors.Is(err, unix.EOPNOTSUPP) { // those mean a Xen without kexec
		return false, fmt.Errorf("ask Xen for its crash kernel: %w", err)
	}
	return loaded == 1, nil
}

// CommandLine returns the options that Xen was booted with, which "xl info" calls xen_commandline.
func (x *Xen) CommandLine() (string, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if _, err := x.call(callVersion, versionCommandLine, address(x.args)); err != nil {
		return "", fmt.Errorf("ask Xen for its command line: %w", err)
	}
	return unix.ByteSliceToString(x.args[:commandLineBytes]), nil
}
