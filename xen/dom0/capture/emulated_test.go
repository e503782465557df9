package capture

import (
	"errors"
	"net"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/dom0/hypercall"
	"holdfast/xen/dom0/xenstore"
)

// computer is a guest without drivers for Xen, and the computer that is emulated around it.
type computer struct {
	processors
	devices
	stands, still bool     // the processors; the devices
	went          []string // on, in this order
}

var errSlow = errors.New("its disk takes too long")

func (c *computer) HasDrivers(hypercall.Domain) (bool, error) { return false, nil }

func (c *computer) Info(hypercall.Domain) (hypercall.Info, error) {
	return hypercall.Info{Shutdown: c.stands, Reason: hypercall.Suspended}, nil
}

func (c *computer) Suspend(hypercall.Domain) error {
	c.stands = true
	return nil
}

func (c *computer) Resume(hypercall.Domain) error {
	c.stands, c.went = false, append(c.went, "processors")
	return nil
}

func (c *computer) Alive() error { return nil }

// Stop takes longer than anybody waits for it, and is done then.
func (c *computer) Stop() error {
	c.still = true
	return errSlow
}

func (c *computer) Continue() error {
	c.still, c.went = false, append(c.went, "devices")
	return nil
}

// TestDevicesThatStopTooLateGoOn: they stop all the same. A guest that ran without them would lose its disk.
func TestDevicesThatStopTooLateGoOn(t *testing.T) {
	here, there := net.Pipe()
	go (&asked{}).serve(there)
	c := &computer{}
	e := &emulated{cooperative: newCooperative(c, xenstore.Use(here), 7), model: c}
	require.ErrorIs(t, e.Stop(t.Context()), errSlow)
	require.Equal(t, []string{"devices", "processors"}, c.went)
	require.False(t, c.stands || c.still)
	require.NoError(t, e.store.Close())
}

// booting is a computer whose guest loads its drivers just before it is suspended from outside.
type booting struct {
	computer
	results int
}

func (b *booting) HasDrivers(hypercall.Domain) (bool, error) { return b.stands, nil }
func (b *booting) Stop() error                               { return nil }

func (b *booting) SetResult(hypercall.Domain, uint64) error {
	b.results++
	return nil
}

func TestGuestThatLoadsItsDriversDuringASuspendKeepsItsRegisters(t *testing.T) {
	here, there := net.Pipe()
	go (&asked{}).serve(there)
	b := &booting{}
	e := &emulated{cooperative: newCooperative(b, xenstore.Use(here), 7), model: b}
	require.NoError(t, e.Stop(t.Context()))
	require.NoError(t, e.Resume())
	require.False(t, b.stands)
	require.Zero(t, b.results, "RAX was overwritten outside a hypercall")
	require.NoError(t, e.store.Close())
}
