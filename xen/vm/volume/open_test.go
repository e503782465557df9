package volume

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"holdfast/engine/model"
	"holdfast/xen/disk"
	"holdfast/xen/disk/device"
)

// The engine may ask for the copy again while it is still being opened.
func TestCopyIsReopened(t *testing.T) {
	v := newHost(t).newVolume(1, "")
	require.NotNil(t, v.perform(model.Effect{Kind: model.EffectOpen, ID: 1}, model.Effect{Kind: model.EffectOpen, ID: 2}))
	require.NoError(t, v.copy.err)
}

// The engine opens the copy as lost on a host that was restored from an image.
func TestStaleCopyIsLostUntilTrusted(t *testing.T) {
	v := openVolume(t)
	require.True(t, v.perform(model.Effect{Kind: model.EffectOpen, ID: 2, Flags: model.FlagLost}).Lost())
	require.True(t, v.perform(model.Effect{Kind: model.EffectOpen, ID: 3}).Lost())
	require.False(t, v.perform(model.Effect{Kind: model.EffectTrust}).Lost())
	require.False(t, v.perform(model.Effect{Kind: model.EffectOpen, ID: 4}).Lost())
}

// The kernel takes no writes after an error of a disk. If that lasts, the status has the commands for an operator.
func TestReadOnlyFileSystem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newHost(t).newVolume(1, "")
		var why string
		v.do(func() {
			v.opened(1, nil, fmt.Errorf("open the copy of db: %w", &os.PathError{Op: "open", Path: "marks", Err: unix.EROFS}))
			why = v.Failure()
		})
		require.Empty(t, why)
		time.Sleep(failureGrace + time.Second)
		v.do(func() { why = v.Failure() })
		require.Contains(t, why, "holdfast maintain a, reboot it, holdfast resume a")
	})
}

// A boot and a destroy each end the I/O in flight. The second must still wait for that of the first.
func TestEveryFenceWaitsForStalledWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v, stall := openVolume(t), make(chan struct{})
		var launch func() error
		v.do(func() {
			v.startDetached(func(*disk.Copy) error { <-stall; return nil })
			v.endIO()
			launch = v.PrepareLaunch()
		})
		launched := async(launch)
		synctest.Wait()
		require.Empty(t, launched)
		close(stall)
		require.NoError(t, <-launched)
	})
}

// slowDevices takes a second to open a file that exists.
type slowDevices struct{ device.Opener }

func (d slowDevices) Open(path string, size int64) (device.Device, error) {
	if _, err := os.Stat(path); !errors.Is(err, os.ErrNotExist) {
		time.Sleep(time.Second)
	}
	return d.Opener.Open(path, size)
}

// A new VM may get the number and the name of a forgotten one at once. Its copy must not be made over the disks that are being released.
func TestReleasedDisksAreNotOverwritten(t *testing.T) {
	for name, release := range map[string]func(*testing.T, testVolume) *host{
		"by their volume": func(_ *testing.T, old testVolume) *host {
			old.do(func() {
				old.startDetached(func(*disk.Copy) error { time.Sleep(time.Second); return nil })
				old.Release(1)
			})
			return old.host
		},
		"as an orphan": func(t *testing.T, old testVolume) *host {
			old.stop()
			h := newHost(t, func(c *Config) {
				c.State, c.Folder, c.Devices = old.cfg.State, old.cfg.Folder, slowDevices{device.System}
			})
			h.do(func() { h.ReleaseOrphan(1, 1) })
			return h
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				old := openVolume(t)
				require.NoError(t, old.copy.open.Write(0, block(7), true))
				began := time.Now()
				v := release(t, old).newVolume(1, "")
				require.Zero(t, time.Since(began), "the loop has waited")
				c := v.perform(model.Effect{Kind: model.EffectOpen, ID: 1, Gen: 2})
				require.Equal(t, block(0), readBlock(t, c, 0))
				released, err := os.ReadFile(filepath.Join(v.Folder(), "db.released", "data"))
				require.NoError(t, err)
				require.Equal(t, block(7), released[:len(block(7))])
			})
		})
	}
}

// While the baseline of an earlier daemon guards the copy, the engine's request to open it waits.
func TestBaselineOutlivesTheDaemon(t *testing.T) {
	old := openVolume(t)
	old.do(func() { old.offline.takeBaseline(3) })
	old.Wait()
	old.stop()

	h := newHost(t, func(c *Config) { c.State, c.Folder = old.cfg.State, old.cfg.Folder })
	require.False(t, h.newVolume(2, "").EndedBefore(3), "it is another VM of that name")
	v := h.newVolume(1, "")
	require.True(t, v.EndedBefore(3))
	require.False(t, v.EndedBefore(4))
	require.Nil(t, v.perform(model.Effect{Kind: model.EffectOpen, ID: 1}))

	v.do(func() { v.state.domains.Running = true }) // a release without baselines has started the guest
	require.NotNil(t, v.perform(model.Effect{Kind: model.EffectOpen, ID: 2}))
	require.NoFileExists(t, h.baselinePath("db"))
}
