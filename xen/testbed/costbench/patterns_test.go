package costbench

import (
	"errors"
	"math/rand/v2"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"holdfast/xen/disk/nbd/nbdtest"
)

const block, mib = 4 << 10, 1 << 20

// noise is what is written, because a copy treats zeros apart.
var noise = func() []byte {
	data := make([]byte, mib)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	return data
}()

// disk is a guest's end of one.
type disk struct {
	*nbdtest.Client
	size int64
	next atomic.Int64 // of the sequential writes
}

// pattern is an operation that is repeated, by so many goroutines at once.
type pattern struct {
	name              string
	operations, depth int
	do                func(*disk) error
}

var patterns = []pattern{
	{"sequential-MiB", 1024, 1, (*disk).writeNext},
	{"sequential-MiB-x4", 1024, 4, (*disk).writeNext},
	{"commit", 1000, 1, (*disk).commit},
	{"burst-commit", 300, 1, (*disk).commitBurst},
	{"write", 2000, 1, (*disk).write},
	{"write-x32", 6400, 32, (*disk).write},
	{"read", 2000, 1, (*disk).read},
}

func (d *disk) anywhere() int64  { return rand.Int64N(d.size/block) * block }
func (d *disk) write() error     { return d.Write(d.anywhere(), noise[:block]) }
func (d *disk) read() error      { return d.Read(d.anywhere(), make([]byte, block)) }
func (d *disk) commit() error    { return errors.Join(d.write(), d.Flush()) }
func (d *disk) writeNext() error { return d.Write((d.next.Add(mib)-mib)%d.size, noise) }

// commitBurst flushes four parallel writes.
func (d *disk) commitBurst() error {
	var writes errgroup.Group
	for range 4 {
		writes.Go(d.write)
	}
	return errors.Join(writes.Wait(), d.Flush())
}
