package volume

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/xen/vm/guestconfig"
)

// plainAttacher cannot interpose.
type plainAttacher struct{}

func (plainAttacher) Prepare() error                        { return nil }
func (plainAttacher) Attach(d Disk, _ bool) (string, error) { return "/dev/test/" + d.Name, nil }
func (plainAttacher) Detach(Disk) error                     { return nil }
func (plainAttacher) Resize(Disk) error                     { return nil }
func (plainAttacher) Invalidate(Disk) error                 { return nil }
func (plainAttacher) Backing(Disk) (string, error)          { return "", errors.ErrUnsupported }
func (plainAttacher) HasBacking(Disk) bool                  { return false }
func (plainAttacher) Interpose(Disk, string) error          { return errors.ErrUnsupported }
func (plainAttacher) Bypassed(Disk) (bool, error)           { return false, nil }
func (plainAttacher) Restore(Disk) error                    { return nil }
func (plainAttacher) DeviceEvents() uint64                  { return 0 }
func (plainAttacher) Describe(string) (properties, error) {
	return properties{SectorSize: 512, Discard: true}, nil
}

func ownDevice(t *testing.T) string {
	path := filepath.Join(t.TempDir(), "volume")
	require.NoError(t, os.WriteFile(path, make([]byte, 1<<20), 0o600))
	return path
}

func TestAttacherThatCannotInterpose(t *testing.T) {
	v := newHost(t, func(c *Config) { c.Attacher = plainAttacher{} }).newVolume(1, ownDevice(t))
	v.do(func() { v.Offer(false) })
	devices, err := v.Devices()
	require.NoError(t, err)
	require.Equal(t, []guestconfig.Device{{Path: "/dev/test/db"}}, devices)

	v.do(v.Unplug)
	_, err = v.Devices()
	require.ErrorIs(t, err, errDetached, "with no devices the guest would be created on its own one")

	attached := make(chan error, 1)
	v.do(func() {
		v.Offer(true)
		v.OnAttached(func(err error) { attached <- err })
	})
	require.ErrorIs(t, <-attached, errors.ErrUnsupported)
}

// testInterposer answers Bypassed from a channel, so that a test decides when.
type testInterposer struct {
	events uint64 // it belongs to the loop
	plainAttacher
	backing      string
	interposeErr error
	bypassed     chan bool
}

func (i *testInterposer) Backing(Disk) (string, error) { return i.backing, nil }
func (i *testInterposer) HasBacking(Disk) bool         { return true }
func (i *testInterposer) Interpose(Disk, string) error { return i.interposeErr }
func (i *testInterposer) Bypassed(Disk) (bool, error)  { return <-i.bypassed, nil }
func (i *testInterposer) Restore(Disk) error           { return nil }

// takeIn returns the volume of a running guest on which the mirror has been interposed, or has failed to be.
func takeIn(t *testing.T, interposeErr error) (testVolume, chan<- bool) {
	attacher := &testInterposer{backing: ownDevice(t), interposeErr: interposeErr, bypassed: make(chan bool)}
	v := newHost(t, func(c *Config) { c.Attacher = attacher }).newVolume(1, ownDevice(t))
	v.do(func() {
		v.state.domains.Running = true
		v.Offer(true)
		v.Adopt()
	})
	require.NotNil(t, v.perform(model.Effect{Kind: model.EffectOpen, ID: 1}), "the copy is on the backing device")
	return v, attacher.bypassed
}

// The device mapper can stall, and the loop goes on meanwhile.
func TestBypassedMirrorIsInterposedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v, bypassed := takeIn(t, nil)
		v.do(v.Poll)
		bypassed <- false
		for range 10 {
			v.do(v.Poll)
			synctest.Wait()
		}
		require.Zero(t, v.state.interrupts)
		bypassed <- true
		bypassed <- true // to the one check that has waited behind it
		synctest.Wait()
		require.Equal(t, 1, v.state.interrupts)
		require.True(t, v.opener.place.Beside, "all of the copy has to be resynced")
	})
}

func TestBypassOfAnEarlierInstanceIsIgnored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v, bypassed := takeIn(t, nil)
		v.do(v.Poll)
		v.do(v.Withdraw)
		bypassed <- true
		synctest.Wait()
		require.Zero(t, v.state.interrupts)
	})
}

func TestGuestThatCannotBeInterposedIsAborted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		busy := errors.New("device busy")
		v, _ := takeIn(t, busy)
		for range maxInterposeFailures - 1 {
			require.NoError(t, v.state.aborted)
			v.do(v.Adopt)
			time.Sleep(interposeRetry)
			synctest.Wait()
		}
		require.ErrorIs(t, v.state.aborted, busy)
		require.Equal(t, maxInterposeFailures-1, v.state.interrupts)
	})
}

func (i *testInterposer) DeviceEvents() uint64 { return i.events }

func TestBypassIsLookedForAfterADeviceEvent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v, bypassed := takeIn(t, nil)
		looks := func(events uint64) bool {
			v.do(func() {
				v.store.cfg.Attacher.(*testInterposer).events = events
				v.Poll()
			})
			synctest.Wait()
			select {
			case bypassed <- false:
				return true
			default:
				return false
			}
		}
		require.True(t, looks(7))
		require.False(t, looks(7))
		require.True(t, looks(8))
		time.Sleep(bypassRecheck)
		require.True(t, looks(8))
	})
}
