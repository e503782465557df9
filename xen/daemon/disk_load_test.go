package daemon_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/disk/nbd/nbdtest"
	"holdfast/xen/testbed/daemontest"
)

const sectorBytes = 512

// diskLoad writes to a guest's disk and knows what has to be there. Each sector has its own number, a version, and a pattern that follows from both.
//
//	flushed ≤ acknowledged ≤ tried       of each sector, by version
//
// After a loss the disk may have any version from the lowest that it owes to the highest that was tried.
type diskLoad struct {
	name    string // of the disk
	sectors int
	find    func() string // the socket on which the guest has its disk now; empty: it does not run

	mu           sync.Mutex // of what follows, by sector
	tried        []uint64
	acknowledged []uint64
	flushed      []uint64
	unflushed    map[int]uint64 // acknowledged by the instance that runs now: what an earlier one was told no flush of this one covers

	writes, flushes atomic.Int64
}

func newDiskLoad(name string, size int64) *diskLoad {
	n := int(size / sectorBytes)
	return &diskLoad{name: name, sectors: n, tried: make([]uint64, n), acknowledged: make([]uint64, n), flushed: make([]uint64, n)}
}

func (l *diskLoad) size() int64 { return int64(l.sectors) * sectorBytes }

// fill writes what a sector is to hold in a version.
func fill(b []byte, sector int, version uint64) {
	for i := 0; i < sectorBytes; i += 16 {
		binary.LittleEndian.PutUint64(b[i:], uint64(sector))
		binary.LittleEndian.PutUint64(b[i+8:], version)
	}
}

// versionOf returns the version of a sector that was read, or what is wrong with it. One that was never written has 0.
func versionOf(b []byte, sector int) (uint64, error) {
	version := binary.LittleEndian.Uint64(b[8:])
	want := make([]byte, sectorBytes)
	if version != 0 {
		fill(want, sector, version)
	}
	if string(want) != string(b) {
		return 0, fmt.Errorf("sector %d is torn, or another one: %x…", sector, b[:48])
	}
	return version, nil
}

// run writes until ctx ends, with several requests under way. Whatever fails is tried again on the disk that the guest has then.
func (l *diskLoad) run(ctx context.Context) {
	const workers = 8
	var group sync.WaitGroup
	for ctx.Err() == nil {
		c := l.connect(ctx)
		if c == nil {
			continue
		}
		l.mu.Lock()
		l.unflushed = map[int]uint64{}
		l.mu.Unlock()
		gone, cancel := context.WithCancel(ctx)
		for w := range workers {
			group.Go(func() {
				defer cancel()
				l.work(gone, c, l.sectors/workers*w, l.sectors/workers)
			})
		}
		group.Go(func() { // the guest may run elsewhere by now, though nobody here was told
			defer c.Close()
			socket := l.find()
			for gone.Err() == nil && (l.find() == socket || socket == "") {
				time.Sleep(100 * time.Millisecond)
			}
		})
		group.Wait()
		cancel()
	}
}

func (l *diskLoad) connect(ctx context.Context) *nbdtest.Client {
	if socket := l.find(); socket != "" {
		if c, err := daemontest.DialDisk(socket); err == nil {
			return c
		}
	}
	select {
	case <-time.After(50 * time.Millisecond):
	case <-ctx.Done():
	}
	return nil
}

// work writes to sectors that nobody else writes to, and flushes now and then.
func (l *diskLoad) work(ctx context.Context, c *nbdtest.Client, first, n int) {
	for ctx.Err() == nil {
		if rand.IntN(20) == 0 {
			if l.flush(c) != nil {
				return
			}
			continue
		}
		count := 1 + rand.IntN(min(n, 1<<rand.IntN(8)))
		at := first + rand.IntN(n-count+1)
		if rand.IntN(2) == 0 && n >= 16 { // most guests write whole blocks
			at, count = at&^7, 8
		}
		if l.write(c, at, count) != nil {
			return
		}
	}
}

func (l *diskLoad) write(c *nbdtest.Client, at, count int) error {
	b := make([]byte, count*sectorBytes)
	l.mu.Lock()
	for i := range count {
		l.tried[at+i]++
		fill(b[i*sectorBytes:(i+1)*sectorBytes], at+i, l.tried[at+i])
	}
	l.mu.Unlock()
	if err := c.Write(int64(at)*sectorBytes, b); err != nil {
		return err
	}
	l.writes.Add(1)
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := range count {
		v := binary.LittleEndian.Uint64(b[i*sectorBytes+8:])
		l.acknowledged[at+i], l.unflushed[at+i] = v, v
	}
	return nil
}

func (l *diskLoad) flush(c *nbdtest.Client) error {
	l.mu.Lock()
	covered := maps.Clone(l.unflushed)
	l.mu.Unlock()
	if err := c.Flush(); err != nil {
		return err
	}
	l.flushes.Add(1)
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, v := range covered {
		if l.flushed[i] = max(l.flushed[i], v); l.unflushed[i] == v {
			delete(l.unflushed, i)
		}
	}
	return nil
}

// check reads the whole disk while nobody writes. The disk owes what was acknowledged, or only what was flushed if a guest lost its host's power. What it has
// counts from then on. It returns what it read; nil: the guest ended meanwhile, because the pool had not decided about the last misfortune yet.
func (l *diskLoad) check(t require.TestingT, socket string, everything bool) []byte {
	c, err := daemontest.DialDisk(socket)
	if err != nil {
		return nil
	}
	defer c.Close()
	b := make([]byte, l.sectors*sectorBytes)
	for at := 0; at < len(b); at += 1 << 20 {
		err := c.Read(int64(at), b[at:min(len(b), at+1<<20)])
		require.NotErrorIs(t, err, syscall.EIO)
		if err != nil {
			return nil
		}
	}
	if c.Flush() != nil {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for s := range l.sectors {
		owed := l.flushed[s]
		if everything {
			owed = l.acknowledged[s]
		}
		v, err := versionOf(b[s*sectorBytes:(s+1)*sectorBytes], s)
		require.NoError(t, err)
		require.True(t, owed <= v && v <= l.tried[s], "sector %d has version %d: acknowledged %d, flushed %d, tried %d", s, v, l.acknowledged[s], l.flushed[s], l.tried[s])
		l.acknowledged[s] = v
	}
	copy(l.flushed, l.acknowledged)
	return b
}
