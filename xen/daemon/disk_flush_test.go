package daemon_test

import (
	"bytes"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/disk/device"
	"holdfast/xen/disk/nbd/nbdtest"
	"holdfast/xen/testbed/daemontest"
)

// syncCounter is a device.Opener that counts the syncs of the files with a VM's disks.
type syncCounter struct {
	mu     sync.Mutex
	counts map[string]int // by the file's name
}

func (c *syncCounter) Open(path string, size int64) (device.Device, error) {
	d, err := device.System.Open(path, size)
	return countedDevice{d, c, filepath.Base(path)}, err
}

func (c *syncCounter) Create(path string, size int64) (device.Device, error) {
	d, err := device.System.Create(path, size)
	return countedDevice{d, c, filepath.Base(path)}, err
}

// take returns the counts since the last call.
func (c *syncCounter) take() map[string]int {
	c.mu.Lock()
	defer c.mu.Unlock()
	counts := c.counts
	c.counts = map[string]int{}
	return counts
}

type countedDevice struct {
	device.Device
	counter *syncCounter
	name    string
}

func (d countedDevice) Sync() error {
	if strings.HasPrefix(d.name, "data") || strings.HasSuffix(d.name, ".img") {
		d.counter.mu.Lock()
		d.counter.counts[d.name]++
		d.counter.mu.Unlock()
	}
	return d.Device.Sync()
}

func TestCommitSyncsOneDisk(t *testing.T) {
	t.Parallel()
	for _, level := range []string{"ha", "ft"} {
		daemontest.RunVirtual(t, level, func(t *testing.T) {
			p := daemontest.Start(t)
			a, b := &syncCounter{counts: map[string]int{}}, &syncCounter{counts: map[string]int{}}
			restartWith(p.A, func() { p.A.Devices, p.A.Scrub = a, 24*time.Hour })
			restartWith(p.B, func() { p.B.Devices, p.B.Scrub = b, 24*time.Hour })
			p.A.ProtectDisk("db", level, 1<<20, 1<<20, 1<<20, 1<<20)
			p.A.Await(oneRedundantVM)
			dial := func(name string) *nbdtest.Client {
				c, err := daemontest.DialDisk(p.A.Disk(name))
				require.NoError(t, err)
				require.NoError(t, c.Flush()) // before that, each write is made durable
				return c
			}
			data, log, block := dial("db"), dial("db/xvdc"), bytes.Repeat([]byte{1}, 4096)
			commit := func() {
				if level == "ha" { // a checkpoint is one instant of all disks
					require.NoError(t, data.Write(0, block))
				}
				require.NoError(t, log.Write(0, block))
				require.NoError(t, log.Flush())
				answers(t, p, "db")
			}
			const commits = 10                                        // so many that their flushes are predicted
			for range map[string]int{"ha": 2, "ft": commits}[level] { // at level ft, the first prediction costs one more sync
				commit()
			}
			a.take()
			b.take()
			for range commits {
				commit()
			}
			require.Equal(t, map[string]int{"db-xvdc.img": commits}, a.take())
			require.Equal(t, map[string]int{"data-xvdc": commits}, b.take())
			if level == "ha" {
				require.NoError(t, data.Flush())
				require.Equal(t, map[string]int{"db.img": 1}, a.take())
				require.Equal(t, map[string]int{"data": 1}, b.take())
			}
		})
	}
}
