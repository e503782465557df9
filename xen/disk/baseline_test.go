package disk

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/xen/disk/device"
	"holdfast/xen/disk/intentlog"
	"holdfast/xen/disk/sums"
)

// closedCopy is a copy of 64 MiB on a file of the guest's own, larger than what the samples cover.
type closedCopy struct {
	t     *testing.T
	place Place
	head  intentlog.Head
	image string
	path  string // of the baseline
}

// Places on its disk that no sample covers. The guest has written to the first.
const (
	summedBlock   = leadingSamples*sampleBytes + 2*sampleBytes
	unsummedBlock = summedBlock + sums.Block
)

func newClosedCopy(t *testing.T) *closedCopy {
	const size = 64 << 20
	folder := t.TempDir()
	c := &closedCopy{
		t: t, image: filepath.Join(folder, "db.img"), path: filepath.Join(folder, "baseline"),
		head: intentlog.Head{Pool: "plant", Name: "db", VM: 1, Size: size, Extents: 64, ExtentSectors: 2048},
	}
	c.place = Place{Folder: filepath.Join(folder, "db"), Disks: []Disk{{Path: c.image, Size: size}}}
	require.NoError(t, os.WriteFile(c.image, nil, 0o600))
	require.NoError(t, os.Truncate(c.image, size))
	c.use()
	return c
}

// use opens the copy, writes a block as the guest does, and closes it.
func (c *closedCopy) use() {
	open, err := Open(c.place, c.head)
	require.NoError(c.t, err)
	require.NoError(c.t, open.Write(summedBlock/Sector, bytes.Repeat([]byte("B"), sums.Block), true))
	open.Forget(open.IntentLog().State().Marked)
	require.NoError(c.t, open.Close())
	require.NoError(c.t, os.Chtimes(c.image, time.Time{}, time.Unix(1e9, 0))) // the next write has another mtime, however coarse the clock is
}

// take returns the baseline as the next daemon reads it.
func (c *closedCopy) take(watched bool) *Baseline {
	_, err := TakeBaseline(c.place, c.head, c.path, 7, watched)
	require.NoError(c.t, err)
	return c.read()
}

func (c *closedCopy) read() *Baseline {
	b, err := ReadBaseline(c.path)
	require.NoError(c.t, err)
	return b
}

// write writes as dd does.
func (c *closedCopy) write(at int64) {
	f, err := os.OpenFile(c.image, os.O_WRONLY, 0)
	require.NoError(c.t, err)
	_, err = f.WriteAt([]byte("R"), at)
	require.NoError(c.t, err)
	require.NoError(c.t, f.Close())
}

// loseStamps makes the stamps inconclusive, as a reboot makes those of a block device.
func (c *closedCopy) loseStamps(b *Baseline) { clear(b.stored.Stamps) }

// hideWrites makes the stamps say that nothing was written, as they do after a rollback below the device.
func (c *closedCopy) hideWrites(b *Baseline) { b.stored.Stamps = c.place.stamps() }

func TestBaselineFindsChanges(t *testing.T) {
	for _, test := range []struct {
		name    string
		do      func(*closedCopy, *Baseline)
		changed bool
	}{
		{"nothing", func(*closedCopy, *Baseline) {}, false},
		{"another mode", func(c *closedCopy, _ *Baseline) { require.NoError(c.t, os.Chmod(c.image, 0o640)) }, false},
		{"a larger file", func(c *closedCopy, _ *Baseline) { require.NoError(c.t, os.Truncate(c.image, 65<<20)) }, false},
		{"a reboot", (*closedCopy).loseStamps, false},
		{"a block without checksum", func(c *closedCopy, _ *Baseline) { c.write(unsummedBlock) }, true},
		{"a write, then a reboot", func(c *closedCopy, b *Baseline) { c.write(summedBlock); c.loseStamps(b) }, true},
		{"a rollback of the first block", func(c *closedCopy, b *Baseline) { c.write(0); c.hideWrites(b) }, true},
		{"a rollback of the last block", func(c *closedCopy, b *Baseline) { c.write(c.head.Size - 1); c.hideWrites(b) }, true},
		{"a larger backup", func(c *closedCopy, _ *Baseline) { c.write(summedBlock); c.write(65 << 20) }, true},
	} {
		t.Run(test.name, func(t *testing.T) {
			c := newClosedCopy(t)
			b := c.take(true)
			test.do(c, b)
			require.NoError(t, b.Check(t.Context(), c.place))
			assert.Equal(t, test.changed, b.Changed())
			assert.Equal(t, test.changed, c.read().Changed(), "after a restart")
		})
	}
}

func TestLateBaselineIsVerified(t *testing.T) {
	c := newClosedCopy(t)
	c.write(summedBlock)
	b := c.take(false)
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	require.ErrorIs(t, b.Poll(cancelled, c.place), context.Canceled)
	require.False(t, b.Changed())
	require.NoError(t, b.Poll(t.Context(), c.place))
	require.True(t, b.Changed())
}

// TestBaselineOfAnEarlierStop: an older release runs the VM and leaves the file. The guest's writes are no change from dom0.
func TestBaselineOfAnEarlierStop(t *testing.T) {
	c := newClosedCopy(t)
	b := c.take(true)
	c.use()
	require.ErrorIs(t, b.Check(t.Context(), c.place), ErrObsolete)
	require.False(t, b.Changed())
}

func TestBaselineAllowsOwnWrites(t *testing.T) {
	c := newClosedCopy(t)
	require.NoError(t, os.Truncate(c.image, 65<<20))
	b := c.take(true)
	blank := func() error {
		return device.Blank(c.image, 64<<20, 65<<20, func(step func() error) error { return step() })
	}
	require.NoError(t, b.Allow(t.Context(), c.place, blank))
	require.NoError(t, b.Check(t.Context(), c.place))
	require.False(t, b.Changed())

	require.NoError(t, os.Chtimes(c.image, time.Time{}, time.Unix(2e9, 0)))
	require.NoError(t, b.Allow(t.Context(), c.place, blank))
	require.True(t, b.Changed(), "what came before is not excused")
}

func TestDeviceStamps(t *testing.T) {
	first, second := t.TempDir(), t.TempDir() // the device's directory in sysfs, before and after it is activated again
	read := func(directory, boot string, read, written, discarded int) stamp {
		line := fmt.Sprintf("%8d 0 %8d 3 %8d 0 %8d 9 0 12 12 1 0 %8d 0 0 0\n", 5, read, 7, written, discarded)
		require.NoError(t, os.WriteFile(filepath.Join(directory, "stat"), []byte(line), 0o600))
		return deviceStamp(directory, boot)
	}
	old := read(first, "one", 8, 100, 0)
	assert.Equal(t, untouched, read(first, "one", 800, 100, 0).since(old), "only read")
	assert.Equal(t, written, read(first, "one", 8, 101, 0).since(old))
	assert.Equal(t, written, read(first, "one", 8, 100, 8).since(old), "discarded")
	assert.Equal(t, inconclusive, read(first, "two", 8, 0, 0).since(old), "rebooted")
	assert.Equal(t, written, read(first, "two", 8, 100, 0).since(old), "rebooted and written")
	assert.Equal(t, inconclusive, read(second, "one", 8, 0, 0).since(read(first, "one", 8, 0, 0)), "activated again")
	assert.Equal(t, inconclusive, read(first, "one", 0, 0, 0).since(read(first, "one", 0, 0, 0)), "no statistics")
}
