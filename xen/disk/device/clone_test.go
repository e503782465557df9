package device

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"holdfast/xen/testbed/tools"
)

func TestClone(t *testing.T) {
	const size = 1<<20 + 512
	xfs, other := tools.XFS(t, 300<<20), t.TempDir()
	create := func(folder, name string) Device {
		d, err := System.Create(filepath.Join(folder, name), size)
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, d.Close()) })
		return d
	}
	has := func(name string, want []byte) {
		t.Helper()
		got, err := os.ReadFile(filepath.Join(xfs, name))
		require.NoError(t, err)
		require.True(t, bytes.Equal(want, got))
	}
	from, to, path := create(xfs, "from"), create(xfs, "to"), filepath.Join(xfs, "from")
	content := make([]byte, size)
	write := func(at, n int) {
		copy(content[at:], bytes.Repeat([]byte("x"), n))
		_, err := from.WriteAt(content[at:at+n], int64(at))
		require.NoError(t, err)
	}
	write(0, least)
	write(2*stretch, stretch)
	write(stretch+least, least)

	var before, after unix.Stat_t
	require.NoError(t, unix.Stat(path, &before))
	require.True(t, CanClone(System, path, xfs))
	require.False(t, CanClone(System, path, other))
	require.ErrorIs(t, Clone(to, from, 0, 0, size), errors.ErrUnsupported)
	require.ErrorIs(t, Clone(create(other, "to"), from, 0, 0, block), errors.ErrUnsupported)
	require.NoError(t, Clone(to, from, 0, 0, 1<<20))
	require.NoError(t, unix.Stat(path, &after))
	require.Equal(t, [2]unix.Timespec{before.Mtim, before.Ctim}, [2]unix.Timespec{after.Mtim, after.Ctim}, "a baseline would see a change")

	cloned := bytes.Clone(content)
	write(stretch, block) // zeros must not be written ahead over the shared data behind it
	require.NotZero(t, from.(*file).extentFlags(3*stretch-block, block)&reflinked)
	write(2*stretch, block)
	require.NoError(t, Discard(from, 0, least))
	clear(content[:least])
	require.NoError(t, from.Sync())
	has("from", content)
	has("to", cloned)
	require.Zero(t, from.(*file).extentFlags(3*stretch-block, block)&reflinked, "the rest of the stretch was written ahead")
	require.True(t, from.(*file).reserved(0, least), "what was discarded has space of its own")
	require.True(t, from.(*file).reserved(3*stretch, block), "the preallocation stays")
}

func TestUnsharingLosesNoWrite(t *testing.T) {
	xfs := tools.XFS(t, 300<<20)
	live, err := System.Create(filepath.Join(xfs, "live"), stretch)
	require.NoError(t, err)
	defer live.Close()
	clone, err := System.Create(filepath.Join(xfs, "clone"), stretch)
	require.NoError(t, err)
	defer clone.Close()
	for round := range byte(20) {
		require.NoError(t, Clone(clone, live, 0, 0, stretch))
		want, got := bytes.Repeat([]byte{round + 1}, stretch), make([]byte, stretch)
		var all errgroup.Group
		for at := int64(0); at < stretch; at += block {
			all.Go(func() error {
				_, err := live.WriteAt(want[:block], at)
				return err
			})
		}
		all.Go(func() error { return Clone(clone, live, stretch/2, stretch/2, stretch/2) })
		require.NoError(t, errors.Join(all.Wait(), live.Sync()))
		Evict(live, 0, stretch)
		_, err = live.ReadAt(got, 0)
		require.NoError(t, err)
		require.True(t, bytes.Equal(want, got))
		_, err = clone.ReadAt(got, 0)
		require.NoError(t, err)
		require.Equal(t, stretch/2, bytes.Count(got[:stretch/2], []byte{round}))
	}
}

func TestHintKeepsScatteredWritesTogether(t *testing.T) {
	f, err := os.Create(filepath.Join(tools.XFS(t, 300<<20), "sparse"))
	require.NoError(t, err)
	defer f.Close()
	HintExtentSize(f)
	require.NoError(t, f.Truncate(1<<30))
	for i := range int64(16) {
		_, err := f.WriteAt(make([]byte, least), i*7%16*least)
		require.NoError(t, errors.Join(err, f.Sync()))
	}
	var lengths []int64
	require.NoError(t, Extents(f.Name(), func(e Extent) { lengths = append(lengths, e.Length) }))
	require.Equal(t, []int64{1 << 20}, lengths)
}
