package volume

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/xen/core/breakpoint"
	"holdfast/xen/disk"
	"holdfast/xen/disk/archive"
	"holdfast/xen/disk/device"
	"holdfast/xen/disk/layout"
	"holdfast/xen/disk/snapstore"
	"holdfast/xen/disk/sums"
	"holdfast/xen/hypervisor"
	"holdfast/xen/testbed/tools"
	"holdfast/xen/vm/checkpoint/budget"
	"holdfast/xen/vm/vmenv"
)

func copiesBelow(t *testing.T, parent string) func(*Config) {
	folder, err := os.MkdirTemp(parent, "")
	require.NoError(t, err)
	return func(cfg *Config) { cfg.Folder = folder }
}

func (v testVolume) takeImage() *Image {
	image, err := v.TakeImage(v.t.Context(), 0, func() error { return nil })
	require.NoError(v.t, err)
	return image
}

// storeImage stores an image as a snapshot, opens that, and closes the image.
func (v testVolume) storeImage(image *Image, id string, o snapstore.Options) (*snapstore.Snapshot, error) {
	defer image.Close()
	m := snapstore.Manifest{ID: id, Manifest: archive.Manifest{VM: "db"}}
	for _, d := range v.disks {
		m.Disks = append(m.Disks, archive.Disk{Name: d.vdev, Size: d.Size})
	}
	if err := v.Snapshots().Take(v.t.Context(), m, image, o); err != nil {
		return nil, err
	}
	s, err := v.Snapshots().Open(id)
	require.NoError(v.t, err)
	v.t.Cleanup(func() { _ = s.Close() })
	return s, nil
}

// openRandomLayout opens two disks of any number of sectors. The first has grown, so it lies on both sides of the second.
func openRandomLayout(h *host, random *rand.Rand) testVolume {
	size := func() int64 { return (1 + random.Int64N(10000)) * disk.Sector }
	l := layout.Layout{Extent: 64 << 10 << random.IntN(3), Sizes: []int64{size(), size()}}
	l, err := l.Grow(0, l.Sizes[0]+size())
	require.NoError(h.t, err)
	definition := hypervisor.Definition{Name: "db", Disks: &hypervisor.Disks{
		Disk: hypervisor.Disk{Name: "xvda", Size: l.Sizes[0]}, More: []hypervisor.Disk{{Name: "xvdb", Size: l.Sizes[1]}}, Extent: l.Extent, Runs: l.Runs,
	}}
	env := &vmenv.Env{ID: 1, Name: "db", Node: h.cfg.Node, Events: h.cfg.Events, Breakpoints: &breakpoint.Set{}}
	v := testVolume{host: h, state: &fakeGuest{}}
	h.do(func() { v.Volume = h.New(env, definition, new(budget.New(1<<30).Account()), v.state) })
	h.volumes = append(h.volumes, v.Volume)
	require.NotNil(h.t, v.perform(model.Effect{Kind: model.EffectOpen, ID: 1}))
	return v
}

// scribble writes and discards random ranges of the volume, and of a model of its disks.
func (v testVolume) scribble(random *rand.Rand, disks [][]byte, times int) (err error) {
	for range times {
		part := v.parts[random.IntN(len(v.parts))]
		in := random.Int64N(part.Size/disk.Sector) * disk.Sector
		n, fill := min(part.Size-in, (1+random.Int64N(300))*disk.Sector), byte(random.IntN(5))
		data, sector := bytes.Repeat([]byte{fill}, int(n)), uint64(part.At+in)/disk.Sector
		copy(disks[part.Disk][part.From+in:], data)
		var result <-chan error
		v.do(func() {
			result = v.startDetached(v.preserving(part.At+in, n, func(c *disk.Copy) error {
				if fill == 0 {
					return c.Discard(sector, uint32(n/disk.Sector), false)
				}
				return c.Write(sector, data, false)
			}))
		})
		err = errors.Join(err, <-result)
	}
	return err
}

func TestSnapshotShowsItsInstant(t *testing.T) {
	tools.WithAndWithoutReflinks(t, func(t *testing.T, folder string) {
		for seed := range uint64(6) {
			random := rand.New(rand.NewPCG(seed, 0))
			v := openRandomLayout(newHost(t, copiesBelow(t, folder)), random)
			disks := [][]byte{make([]byte, v.disks[0].Size), make([]byte, v.disks[1].Size)}
			want := map[*snapstore.Snapshot][][]byte{}
			for _, id := range []string{"first", "second"} {
				require.NoError(t, v.scribble(random, disks, random.IntN(30)))
				image, instant := v.takeImage(), [][]byte{bytes.Clone(disks[0]), bytes.Clone(disks[1])}
				require.NoError(t, v.scribble(random, disks, 5))
				guest := async(func() error { return v.scribble(random, disks, 100) })
				s, err := v.storeImage(image, id, snapstore.Options{})
				require.NoError(t, errors.Join(err, <-guest), "seed %d", seed)
				want[s] = instant
			}
			for s, instant := range want {
				for i, got := range disks {
					require.NoError(t, s.ReadAt(i, got, 0), "seed %d", seed)
					require.True(t, bytes.Equal(instant[i], got), "seed %d, %s snapshot, disk %d", seed, s.ID, i)
				}
			}
			v.stop()
		}
	})
}

func TestSnapshotOfABlockDeviceWithLargeSectors(t *testing.T) {
	content, file := bytes.Repeat([]byte("x"), 1<<20), filepath.Join(t.TempDir(), "disk")
	require.NoError(t, os.WriteFile(file, content, 0o600))
	output, err := exec.Command("losetup", "--find", "--show", "--sector-size", "4096", file).Output()
	if err != nil {
		t.Skip("no loop device: ", err)
	}
	loop := strings.TrimSpace(string(output))
	t.Cleanup(func() { require.NoError(t, exec.Command("losetup", "--detach", loop).Run()) })
	v, random := newHost(t).newVolume(1, loop), rand.New(rand.NewPCG(1, 0))
	require.NotNil(t, v.perform(model.Effect{Kind: model.EffectOpen, ID: 1}))

	require.NoError(t, v.scribble(random, [][]byte{content}, 5))
	image, instant := v.takeImage(), bytes.Clone(content)
	require.NoError(t, v.scribble(random, [][]byte{content}, 5))
	s, err := v.storeImage(image, "a", snapstore.Options{})
	require.NoError(t, err)
	require.NoError(t, s.ReadAt(0, content, 0))
	require.True(t, bytes.Equal(instant, content))
}

func TestSnapshotNeverHidesDamage(t *testing.T) {
	tools.WithAndWithoutReflinks(t, func(t *testing.T, folder string) {
		var v testVolume
		v = openVolume(t, copiesBelow(t, folder), func(cfg *Config) {
			cfg.FetchBlocks = func(ctx context.Context, _ model.NodeID, q *BlockRequest) (*BlockReply, error) {
				return v.SupplyBlocks(ctx, q)
			}
		})
		lost := []archive.Lost{{Disk: v.disks[0].vdev, Sectors: blockSectors}}
		c := v.perform()
		require.NoError(t, c.Write(0, block(1), true))
		f, err := os.OpenFile(filepath.Join(v.Place("db").Folder, "data"), os.O_WRONLY, 0)
		require.NoError(t, err)
		_, err = f.Write([]byte{2})
		require.NoError(t, errors.Join(err, f.Close()))

		s, err := v.storeImage(v.takeImage(), "unnoticed", snapstore.Options{})
		require.NoError(t, err)
		if device.CanClone(device.System, f.Name(), folder) {
			require.ErrorIs(t, s.ReadAt(0, make([]byte, sums.Block), 0), disk.ErrWrong)
		} else {
			require.Equal(t, lost, s.Lost)
		}

		require.ErrorIs(t, c.Read(0, make([]byte, sums.Block)), disk.ErrWrong)
		s, err = v.storeImage(v.takeImage(), "known", snapstore.Options{})
		require.NoError(t, err)
		require.Equal(t, lost, s.Lost)
	})
}

func TestFailedSnapshotLeavesNothing(t *testing.T) {
	v, full := openVolume(t), errors.New("no room")
	image := v.takeImage()
	require.NoError(t, v.scribble(rand.New(rand.NewPCG(1, 0)), [][]byte{make([]byte, 1<<20)}, 1))
	_, err := v.storeImage(image, "full", snapstore.Options{Room: func(int64) error { return full }})
	require.ErrorIs(t, err, full)

	_, err = v.storeImage(v.takeImage(), "lost", snapstore.Options{Progress: func(uint32) { v.drain() }})
	require.ErrorIs(t, err, errCopyReopens)

	left, err := os.ReadDir(v.Snapshots().Folder())
	require.NoError(t, err)
	require.Empty(t, left)
	var failed bool
	v.do(func() { failed = v.copy.ioFailed })
	require.False(t, failed)
}

func TestHeldWritesAreSuspect(t *testing.T) {
	v := openVolume(t)
	v.do(func() { v.holdWrite(1, 31, append(block(1), block(2)...)) })
	b, err := v.OpenBasis(t.Context(), nil)
	require.NoError(t, err)
	require.Equal(t, model.Bitmap{0b110}, b.suspect)
}

func TestNoImageOfAHalfWrittenCopy(t *testing.T) {
	for name, interrupt := range map[string]func(testVolume) error{
		"checkpoint": func(v testVolume) error {
			v.do(func() { v.holdWrite(1, 0, block(1)) })
			return <-v.seal(1, true)
		},
		"restore": func(v testVolume) error {
			return os.WriteFile(filepath.Join(v.Place("db").Folder, "restore.writing"), nil, 0o600)
		},
	} {
		t.Run(name, func(t *testing.T) {
			v := openVolume(t)
			require.NoError(t, interrupt(v))
			v.stop()
			v = newHost(t, func(cfg *Config) { cfg.State, cfg.Folder = v.cfg.State, v.cfg.Folder }).newVolume(1, "")
			v.do(func() { v.offline.takeBaseline(1) })
			v.Wait()
			_, err := v.TakeImage(t.Context(), 0, func() error { return nil })
			require.ErrorIs(t, err, errHalfWritten)
		})
	}
}
