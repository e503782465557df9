package volume

import (
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"holdfast/engine/model"
	"holdfast/xen/disk"
	"holdfast/xen/disk/device"
	"holdfast/xen/vm/recovery"
)

// failingData refuses writes to the first disk.
type failingData struct{ device.Opener }

func (f failingData) Create(path string, size int64) (device.Device, error) {
	d, err := f.Opener.Create(path, size)
	if err == nil && filepath.Base(path) == "data" {
		d = unwritable{d}
	}
	return d, err
}

type unwritable struct{ device.Device }

func (unwritable) WriteAt([]byte, int64) (int, error) { return 0, unix.EIO }

// A sealed write is acknowledged, so forget has to put it on the disk, or keep the journal and say so.
func TestReleaseLosesNoSealedWrite(t *testing.T) {
	for name, c := range map[string]struct {
		failing, applied, restarted, guarded, edited, restoring, orphan bool

		data byte
		kept string
	}{
		"open":                      {applied: true, data: 1},
		"open, failing disk":        {applied: true, failing: true, kept: "epoch"},
		"closed":                    {restarted: true, guarded: true, data: 1},
		"closed, failing disk":      {applied: true, guarded: true, failing: true, kept: "epoch"},
		"closed, changed from dom0": {restarted: true, guarded: true, edited: true, data: 9, kept: "epoch"},
		"closed, no baseline":       {restarted: true, kept: "epoch"},
		"failing restore":           {guarded: true, restoring: true, failing: true, kept: "restore.writing"},
		"orphan":                    {restarted: true, orphan: true, kept: "epoch"},
		"orphan, restoring":         {restarted: true, guarded: true, orphan: true, restoring: true, kept: "restore.writing"},
	} {
		t.Run(name, func(t *testing.T) {
			v := openVolume(t, func(cfg *Config) {
				if c.failing {
					cfg.Devices = failingData{device.System}
				}
			})
			folder, released := v.Place("db").Folder, v.Place("db").Released()
			v.do(func() { v.holdWrite(1, 0, block(1)) })
			require.NoError(t, <-v.seal(1, true))
			if c.applied {
				v.held.writes.Apply(1)
			}
			if c.restarted {
				v.stop()
				v = newHost(t, func(cfg *Config) { cfg.State, cfg.Folder = v.cfg.State, v.cfg.Folder }).newVolume(1, "")
			}
			if c.guarded {
				v.do(func() { v.offline.takeBaseline(1) })
				v.Wait()
			}
			image := append(block(9), make([]byte, 1<<20-len(block(9)))...)
			if c.edited {
				require.NoError(t, os.WriteFile(filepath.Join(folder, "data"), image, 0o600))
			}
			if c.restoring {
				require.NoError(t, os.WriteFile(filepath.Join(folder, "restore.writing"), image, 0o600))
			}
			if c.orphan {
				v.do(func() { v.ReleaseOrphan(1, 1) })
			} else {
				v.do(func() { v.Release(1) })
			}

			next := v.newVolume(2, "").perform(model.Effect{Kind: model.EffectOpen, ID: 1, Gen: 2})
			require.Equal(t, block(0), readBlock(t, next, 0), "the next VM of the name inherits nothing")
			data, err := os.ReadFile(filepath.Join(released, "data"))
			require.NoError(t, err)
			require.Equal(t, c.data, data[0])
			said, _, _, _ := v.cfg.Events.After("")
			if c.kept == "" {
				require.NoFileExists(t, filepath.Join(released, "epoch"))
				require.NoFileExists(t, v.baselinePath("db"))
				require.Empty(t, said)
				return
			}
			for _, file := range []string{c.kept, "marks", recordFile} {
				require.FileExists(t, filepath.Join(released, file))
			}
			require.Len(t, said, 1)
			require.Equal(t, "release-failed", said[0].Kind)
			require.Contains(t, said[0].Text, released)
		})
	}
}

// The baseline cannot show a write that the device had before it was taken, as after a restore from an image.
func TestReleaseKeepsAWriteThatIsLaterThanTheJournal(t *testing.T) {
	own := filepath.Join(t.TempDir(), "volume")
	image := func(first byte) []byte { return append(block(first), make([]byte, 1<<20-len(block(first)))...) }
	require.NoError(t, os.WriteFile(own, image(0), 0o600))
	v := newHost(t).newVolume(1, own)
	c := v.perform(model.Effect{Kind: model.EffectOpen, ID: 1})
	require.NotNil(t, c)
	intended := make(chan error, 1)
	c.IntentLog().Intend(0, 0, func(err error) { intended <- err })
	require.NoError(t, <-intended)
	require.NoError(t, c.Write(0, block(7), true))
	v.do(func() { v.holdWrite(1, 0, block(1)) })
	require.NoError(t, <-v.seal(1, true))
	require.NoError(t, c.Abandon()) // as a power cut leaves it
	v.stop()
	v.Place("db").RemoveRecent()
	require.NoError(t, os.WriteFile(own, image(9), 0o600))

	v = newHost(t, func(cfg *Config) { cfg.State, cfg.Folder = v.cfg.State, v.cfg.Folder }).newVolume(1, own)
	v.do(func() { v.offline.takeBaseline(1) })
	v.Wait()
	v.do(func() { v.Release(1) })
	v.Wait()
	data, err := os.ReadFile(own)
	require.NoError(t, err)
	require.Equal(t, byte(9), data[0])
	said, _, _, _ := v.cfg.Events.After("")
	require.Len(t, said, 1)
	require.Contains(t, said[0].Text, disk.ErrNewerThanJournal.Error())
}

// The disks of a recovery copy are a mixture of two points until its sealed point is applied.
func TestReleaseLosesNoSealedPoint(t *testing.T) {
	for name, restarted := range map[string]bool{"open": false, "closed": true} {
		t.Run(name, func(t *testing.T) {
			v := newHost(t).newVolume(1, "")
			v.perform(model.Effect{Kind: model.EffectRecoveryOpen, ID: 1, Gen: 1})
			const raw = 1
			j, released := v.recovery.journal, v.Place("db").Released()
			require.NoError(t, j.Store(recovery.Entry{Seq: 1, Count: blockSectors, Payload: append([]byte{raw}, block(1)...)}))
			require.NoError(t, j.Seal(1, recovery.Point{History: 1, Number: 1}))
			if restarted {
				v.stop()
				v = newHost(t, func(cfg *Config) { cfg.State, cfg.Folder = v.cfg.State, v.cfg.Folder }).newVolume(1, "")
			}
			v.do(func() { v.Release(1) })

			err := v.Released(1, 1).Wait(t.Context())
			if restarted {
				require.ErrorIs(t, err, errSealed)
				require.FileExists(t, filepath.Join(released, "recovery-0"))
				return
			}
			require.NoError(t, err)
			data, err := os.ReadFile(filepath.Join(released, "data"))
			require.NoError(t, err)
			require.Equal(t, block(1), data[:len(block(1))])
		})
	}
}

func TestReleaseRemovesABaselineThatIsBeingTaken(t *testing.T) {
	v := openVolume(t)
	v.do(func() {
		v.offline.takeBaseline(1)
		v.Release(1)
	})
	v.Wait()
	require.NoFileExists(t, v.baselinePath("db"))
}

// A daemon that starts replays old deletions while it opens the copies of present VMs. One of those may have the deleted VM's number.
func TestSearchForAnOrphanLeavesOpenCopiesAlone(t *testing.T) {
	for name, deleted := range map[string]model.VMID{"another number": 2, "the same number": 1} {
		t.Run(name, func(t *testing.T) {
			devices := &countedOpens{Opener: device.System}
			v := newHost(t, func(cfg *Config) { cfg.Devices = devices }).newVolume(1, "")
			v.leaveCopy(v.roleIn(7, 8, 1))
			c, _, err := v.opener.open(v.roleIn(7, 8, 1))
			require.NoError(t, err)
			devices.opens.Store(0)

			var r *Released
			v.do(func() {
				v.ReleaseOrphan(deleted, 7)
				r = v.Released(deleted, 7)
			})
			require.NoError(t, r.Wait(t.Context()))
			require.Zero(t, devices.opens.Load(), "each would fail, or make the owner's fail")
			said, _, _, _ := v.cfg.Events.After("")
			require.Empty(t, said)
			require.Equal(t, block(7), readBlock(t, c, 0))
		})
	}
}

// countedOpens counts the attempts to open a file exclusively.
type countedOpens struct {
	device.Opener
	opens atomic.Int32
}

func (c *countedOpens) Open(path string, size int64) (device.Device, error) {
	c.opens.Add(1)
	return c.Opener.Open(path, size)
}
