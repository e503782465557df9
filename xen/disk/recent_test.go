package disk

import (
	"errors"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/disk/intentlog"
	"holdfast/xen/disk/sums"
)

// useRecent reopens the copy with a ring.
func (m *machine) useRecent() {
	m.close()
	m.place.Recent = m.place.CounterFile + ".checksums"
	m.open()
}

func TestWhichCrashesSpareChecksums(t *testing.T) {
	overrun := func(m *machine) {
		for range leastRecent {
			require.NoError(m.t, m.copy.Write(testSectors, make([]byte, sums.Block), false))
		}
	}
	stall := func(m *machine) { m.copy.sums.recent.beginChange(span{1, 1}) }
	sync := func(m *machine) { require.NoError(m.t, m.copy.sums.Sync()) }
	reboot := func(m *machine) { m.place.Boot = "next" }
	kill := func(m *machine) {
		require.NoError(m.t, m.copy.Abandon())
		m.open()
	}
	failFlush := func(m *machine) {
		m.let(0)
		require.Error(m.t, m.copy.Flush())
		m.let(-1)
	}
	failTableSync := func(m *machine) {
		m.let(0)
		require.Error(m.t, m.copy.sums.Sync())
		m.let(-1)
	}
	failCompaction := func(m *machine) {
		m.let(0)
		require.Error(m.t, m.copy.sums.Compact(0, 0))
		m.let(-1)
	}
	openWithoutRing := func(m *machine) {
		defer func(path string) { m.place.Recent = path }(m.place.Recent)
		m.place.Recent = ""
		kill(m)
	}
	type steps []func(*machine)
	for name, c := range map[string]struct {
		before steps
		spared bool
	}{
		"one crash":            {nil, true},
		"two crashes":          {steps{kill}, true},
		"reboot":               {steps{reboot}, false},
		"reboot, then a crash": {steps{sync, reboot, kill}, false},
		"failed flush":         {steps{failFlush}, false},
		"failed table sync":    {steps{overrun, failTableSync}, false},
		"failed compaction":    {steps{overrun, failCompaction}, false},
		"another opening":      {steps{openWithoutRing}, false},
		"overrun":              {steps{overrun}, true},
		"overrun, then a sync": {steps{overrun, sync}, true},
		"sync, then overrun":   {steps{sync, overrun}, true},
		"interrupted write":    {steps{stall}, false},
		"stalled, overrun":     {steps{stall, overrun}, false},
		"stalled write":        {steps{stall, sync, overrun}, false},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMachine(t, t.TempDir(), 1)
			m.useRecent()
			m.write(0, testSectors, true)
			for _, step := range c.before {
				step(m)
			}
			require.NoError(t, m.copy.Abandon())
			m.rot(5000)
			m.open()
			require.NoError(t, m.copy.Read(0, make([]byte, sums.Block)))
			require.Equal(t, c.spared, errors.Is(m.copy.Read(8, make([]byte, sums.Block)), ErrWrong))
			m.close()
			require.NoFileExists(t, m.place.Recent)
		})
	}
}

func TestOnlyUntouchedBlocksAreKept(t *testing.T) {
	const common = 7
	block := make([]byte, sums.Block)
	for name, c := range map[string]struct {
		use   func(*Copy) error
		state uint64
		kept  bool
	}{
		"neighbour written": {func(c *Copy) error { return c.Write(0, block, true) }, common, true},
		"other history":     {(*Copy).Flush, common + 1, false},
		"no history":        {(*Copy).Flush, 0, false},
		"read":              {func(c *Copy) error { return c.Read(8, block) }, common, false},
		"written":           {func(c *Copy) error { return c.Write(9, make([]byte, Sector), true) }, common, false},
		"discarded":         {func(c *Copy) error { return c.Discard(8, 8, true) }, common, false},
	} {
		t.Run(name, func(t *testing.T) {
			bad := map[int64]int{}
			from, content := worn(t, bad)
			to, _ := worn(t, map[int64]int{})
			require.NoError(t, c.use(from))
			bad[1] = always
			extent, err := from.ReadExtentSince(0, common)
			require.NoError(t, err)
			require.NoError(t, to.WriteExtent(0, to.KeepUntouched(0, extent, c.state), false))
			if err := to.Read(8, block); !c.kept {
				require.ErrorIs(t, err, ErrWrong)
			} else {
				require.NoError(t, err)
				require.Equal(t, content[sums.Block:][:sums.Block], block)
			}
		})
	}
}

func TestDowngradeVoidsDigests(t *testing.T) {
	m := newMachine(t, t.TempDir(), 1)
	m.write(0, 8, true)
	hasDigest := func() bool {
		m.open()
		defer m.close()
		digest := make([]sums.Sum, 1)
		require.NoError(t, m.copy.Digests(0, digest))
		return digest[0] != 0
	}
	m.close()
	require.True(t, hasDigest())

	head, state, err := m.place.ReadIntentLog()
	require.NoError(t, err)
	state.Opening = 0
	file, err := m.shelf.Open(filepath.Join(m.place.Folder, intentLogFile), 0)
	require.NoError(t, err)
	log, err := intentlog.Grow(file, head, state)
	require.NoError(t, err)
	require.NoError(t, log.Close())
	require.False(t, hasDigest())
}

// Whoever comes first after a crash has to find all checksums, and must leave them to those who come later.
func TestEveryUseAfterACrashFindsTheChecksums(t *testing.T) {
	const rotten = sums.Block
	readOutdated := func(m *machine) {
		c, err := OpenOutdated(m.place)
		require.NoError(m.t, err)
		defer c.Close()
		_, err = c.ReadAt(make([]byte, sums.Block), 0)
		require.NoError(m.t, err)
		_, err = c.ReadAt(make([]byte, sums.Block), rotten)
		require.ErrorIs(m.t, err, ErrWrong)
	}
	reboot := func(m *machine) {
		m.shelf.PowerOff()
		m.place.Boot = "next"
	}
	stop := func(m *machine) { m.baseline() }
	grow := func(m *machine) { m.grow(3*testSectors, false) }
	forceStart := func(m *machine) { m.head.Made, m.place.InSync = 9, true }
	type steps []func(*machine)
	for name, after := range map[string]steps{
		"stopped":                  {stop},
		"stopped, then a reboot":   {stop, reboot},
		"grown":                    {grow},
		"moved, read for a repair": {readOutdated},
		"moved, read, reboot":      {readOutdated, reboot, forceStart},
		"moved, grown, read":       {grow, readOutdated},
		"moved, started by force":  {forceStart},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMachine(t, t.TempDir(), 1)
			m.useRecent()
			m.write(0, testSectors, true)
			require.NoError(t, m.copy.Abandon())
			m.rot(rotten)
			for _, step := range after {
				step(m)
			}
			m.open()
			defer m.close()
			require.NoError(t, m.copy.Read(0, make([]byte, sums.Block)))
			require.ErrorIs(t, m.copy.Read(rotten/Sector, make([]byte, sums.Block)), ErrWrong)
		})
	}
}

func TestReadingAnOpenCopyLeavesItsRing(t *testing.T) {
	m := newMachine(t, t.TempDir(), 1)
	m.useRecent()
	defer m.close()
	_, err := OpenOutdated(m.place)
	require.Error(t, err)
	require.FileExists(t, m.place.Recent)
}

func TestReplayedChecksumsHaveDurableData(t *testing.T) {
	m := newMachine(t, t.TempDir(), 1)
	m.useRecent()
	m.write(0, 4*testSectors, false)
	require.NoError(t, m.copy.Abandon())
	m.place.ReplayChecksums()
	require.NoFileExists(t, m.place.Recent)
	m.shelf.PowerOff()
	m.open()
	defer m.close()
	m.check()
}

// A ring that has run full many times voids the block that was being written, and none beside it.
func TestCrashVoidsOnlyTheWritesInProgress(t *testing.T) {
	m := newMachine(t, t.TempDir(), 1)
	m.useRecent()
	m.write(0, 2*testSectors, false)
	m.copy.sums.recent.beginChange(span{1, 1})
	for range 2 * leastRecent {
		require.NoError(t, m.copy.Write(2*testSectors, make([]byte, sums.Block), false))
	}
	require.NoError(t, m.copy.Abandon())
	m.open()
	defer m.close()
	require.False(t, m.copy.isBlind(0))
	known, digests, err := m.copy.sums.readBoth(span{0, 4})
	require.NoError(t, err)
	for block, sum := range known {
		require.Equal(t, block != 1, belongsTo(digests[block], sum), "block %d", block)
	}
}
