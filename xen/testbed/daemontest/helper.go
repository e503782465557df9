package daemontest

import "holdfast/xen/testbed/fakehelper"

// FakeHelper is a simulated machine, whose method Serve can be a Member's Helper.
type FakeHelper = fakehelper.Machine

// FakeRootPassword is the one that it accepts.
const FakeRootPassword = fakehelper.Password

// NewFakeHelper returns a machine that is up to date. reboot must not wait for the daemon's end.
func NewFakeHelper(name string, reboot func()) *FakeHelper { return fakehelper.New(name, reboot) }
