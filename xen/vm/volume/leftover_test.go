package volume

import (
	"math"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/xen/disk"
)

// No poll has seen the change from dom0 when the next daemon is told to delete the copy, or to open it for a resync.
func TestUnwatchedChangeIsKept(t *testing.T) {
	erase := func(v testVolume) {
		v.do(func() { v.Erase(math.MaxUint32, nil) })
		v.Wait()
		require.DirExists(v.t, v.Place("db").Folder, "it may be the only copy")
		v.do(func() { v.erase(math.MaxUint32, model.Proof{}) })
		v.Wait()
	}
	open := func(v testVolume) {
		require.NotNil(v.t, v.perform(model.Effect{Kind: model.EffectOpen, ID: 1}))
	}
	openRecovery := func(v testVolume) {
		require.NotNil(v.t, v.perform(model.Effect{Kind: model.EffectRecoveryOpen, ID: 1, Gen: 2}))
	}
	for name, c := range map[string]struct {
		then                                            func(testVolume)
		edited, noBaseline, newState, replaced, damaged bool
	}{
		"erase":                         {then: erase, edited: true},
		"erase without the baseline":    {then: erase, edited: true, noBaseline: true},
		"erase, unchanged":              {then: erase, noBaseline: true},
		"open without the baseline":     {then: open, edited: true, noBaseline: true},
		"open after a reinstallation":   {then: open, edited: true, newState: true},
		"open as the recovery copy":     {then: openRecovery, edited: true},
		"erase, replaced":               {then: erase, edited: true, replaced: true},
		"open with a damaged duplicate": {then: open, edited: true, noBaseline: true, damaged: true},
		"open, unchanged":               {then: open, noBaseline: true},
	} {
		t.Run(name, func(t *testing.T) {
			old := openVolume(t)
			old.do(func() { old.offline.takeBaseline(1) })
			old.Wait()
			old.stop()
			place, released := old.Place("db"), old.Place("db").Released()
			image := append(block(9), make([]byte, 1<<20-len(block(9)))...)
			if data := filepath.Join(place.Folder, "data"); c.edited {
				if c.replaced { // by a file with the same content, which only the stamps can tell
					clear(image)
					require.NoError(t, os.Rename(data, data+".old"))
				}
				require.NoError(t, os.WriteFile(data, image, 0o600))
				require.NoError(t, os.Chtimes(data, time.Time{}, time.Unix(1e9, 0)))
			}
			if c.damaged {
				require.NoError(t, os.WriteFile(filepath.Join(place.Folder, "baseline"), []byte("{"), 0o600))
			}
			if c.noBaseline {
				require.NoError(t, os.Remove(old.baselinePath("db")))
			}
			v := newHost(t, func(cfg *Config) {
				if cfg.Folder = old.cfg.Folder; c.newState {
					cfg.Member = "another key"
				} else {
					cfg.State = old.cfg.State
				}
			}).newVolume(1, "")

			c.then(v)
			if !c.edited {
				require.NoDirExists(t, released)
				return
			}
			kept, err := os.ReadFile(filepath.Join(released, "data"))
			require.NoError(t, err)
			require.Equal(t, image, kept)
			v.do(func() {}) // the event is posted
			said, _, _, _ := v.cfg.Events.After("")
			require.Len(t, said, 1)
			require.Contains(t, said[0].Text, released)
		})
	}
}

// The changed copy is neither set aside nor taken for a corrupt one.
func TestUnwatchedChangeOfTheOnlyCopyIsUsed(t *testing.T) {
	old := openVolume(t)
	require.NoError(t, old.copy.open.Write(0, block(1), true))
	old.do(func() { old.offline.takeBaseline(1) })
	old.Wait()
	old.stop()
	data := filepath.Join(old.Place("db").Folder, "data")
	require.NoError(t, os.WriteFile(data, append(block(9), make([]byte, 1<<20-len(block(9)))...), 0o600))
	require.NoError(t, os.Remove(old.baselinePath("db")))

	v := newHost(t, func(cfg *Config) { cfg.State, cfg.Folder = old.cfg.State, old.cfg.Folder }).newVolume(1, "")
	var r role
	v.do(func() { r = v.role() })
	r.Gen, r.InSync = 2, model.Nodes(r.self)
	c, _, err := v.opener.open(&r)
	require.NoError(t, err)
	require.Equal(t, block(9), readBlock(t, c, 0))
}

// Otherwise forget and delete would report success for disks that they have never seen.
func TestReleaseFailsWithoutTheFileSystem(t *testing.T) {
	for name, release := range map[string]func(testVolume){
		"volume": func(v testVolume) { v.Release(1) },
		"orphan": func(v testVolume) { v.ReleaseOrphan(1, 1) },
	} {
		t.Run(name, func(t *testing.T) {
			v := newHost(t).newVolume(1, "")
			require.NoError(t, os.WriteFile(v.Place("db").Mounted, []byte(v.Folder()), 0o600))
			if v.Place("db").CheckMounted() == nil {
				t.Skip("temporary files are not on the root file system")
			}
			var r *Released
			v.do(func() {
				release(v)
				r = v.Released(1, 1)
			})
			require.ErrorIs(t, r.Wait(t.Context()), disk.ErrNotMounted)
			said, _, _, _ := v.cfg.Events.After("")
			require.Len(t, said, 1)
			require.Equal(t, "release-failed", said[0].Kind)
		})
	}
}
