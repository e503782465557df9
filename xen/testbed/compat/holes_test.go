package compat

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/disk/device"
)

// sparseBytes is the smallest size at which a copy gets the file sums.blank.
const sparseBytes = 128 << 20

// sparsePool has the VM db, whose disk is mostly a hole.
type sparsePool struct {
	*pool
	written []int64 // the positions of its blocks
}

func newSparsePool(t *testing.T, a, b string) *sparsePool {
	p := &sparsePool{pool: newPool(t, a, b, releasedProgram(t))}
	p.found()
	config := p.a.saveConfig("db", p.a.configure("db", 1))
	image := filepath.Join(p.a.state, "db-xvda.img")
	require.NoError(t, os.Truncate(image, sparseBytes))
	file, err := os.OpenFile(image, os.O_WRONLY, 0)
	require.NoError(t, err)
	defer file.Close()
	for _, at := range []int64{21 << 20, sparseBytes - blockBytes} {
		_, err := file.WriteAt(block("db.disk", len(p.written)), at)
		require.NoError(t, err)
		p.written = append(p.written, at)
	}
	p.a.succeeds("protect db ha --boot --second b --from " + config)
	p.awaitRedundant(1)
	return p
}

func (p *sparsePool) writeAt(host *process, at int64) {
	c := host.dial("db.disk")
	require.NoError(p.t, c.Write(at, block("db.disk", len(p.written))))
	require.NoError(p.t, c.Flush())
	p.written = append(p.written, at)
}

// requireDiskOn reads all of the disk from a host's own copy, because the other one is off.
func (p *sparsePool) requireDiskOn(host, other *process) {
	other.kill()
	host.awaitRunning(v1.VM_ONE_COPY)
	c, got := host.dial("db.disk"), make([]byte, blockBytes)
	for at := int64(0); at < sparseBytes; at += blockBytes {
		require.NoError(p.t, c.Read(at, got), "byte %d on %s", at, host.Name)
		if number := slices.Index(p.written, at); number >= 0 {
			require.True(p.t, bytes.Equal(block("db.disk", number), got), "%s lacks the block at byte %d", host.Name, at)
		} else {
			require.True(p.t, device.IsBlank(got), "%s has data at byte %d", host.Name, at)
		}
	}
	for _, kind := range []string{"damaged", "differs", "bad-blocks"} {
		require.NotContains(p.t, host.eventKinds(), kind, host.Name)
	}
}

// TestHolesInAMixedPool: a released host takes only the first extent of a run of holes, and sends no runs.
func TestHolesInAMixedPool(t *testing.T) {
	t.Parallel()
	released, today := releasedProgram(t), todaysProgram(t)
	for name, programs := range map[string][2]string{"to the release": {today, released}, "from the release": {released, today}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newSparsePool(t, programs[0], programs[1])
			p.requireDiskOn(p.b, p.a)
		})
	}
}

// TestHolesAfterARollback: the release opens a copy with the file sums.blank, and writes where that says that there are zeros.
func TestHolesAfterARollback(t *testing.T) {
	t.Parallel()
	released, today := releasedProgram(t), todaysProgram(t)
	p := newSparsePool(t, today, today)
	p.b.awaitNoWriteIntent("db")
	const sector, crc = 512, 4
	bits := p.b.readFile("disks/db/sums.blank")[sector : 2*sector-crc]
	require.False(t, device.IsBlank([]byte(bits)), "the map has no bits")

	p.writeAt(p.a, 40<<20)
	p.b.kill()
	p.b.program = released
	p.b.start()
	p.awaitRedundant(1)
	p.writeAt(p.a, 60<<20)
	p.requireDiskOn(p.b, p.a)

	// The next start counts as a power cut, which leaves this block without a checksum. The old bit must not give it that of zeros.
	p.writeAt(p.b, 80<<20)
	p.b.kill()
	p.b.start()
	p.requireDiskOn(p.b, p.a)
	p.b.kill()
	p.b.program = today
	p.b.start()
	p.requireDiskOn(p.b, p.a)

	p.a.start()
	p.awaitRedundant(1)
	p.requireDiskOn(p.a, p.b)
}
