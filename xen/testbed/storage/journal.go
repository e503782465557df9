package storage

import (
	"io/fs"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"syscall"
	"time"

	"holdfast/faults"
	"holdfast/sim"
	"holdfast/sim/disk"
	"holdfast/xen/member/journal"
)

// logFolder is the files of the pool's log, by name.
type logFolder map[string]*logFile

type logFile struct {
	data    []byte
	durable int // bytes
}

func (l logFolder) clone() logFolder {
	clone := logFolder{}
	for name, f := range l {
		clone[name] = &logFile{data: slices.Clone(f.data), durable: len(f.data)}
	}
	return clone
}

// truncate cuts off what a power cut loses of each file's end.
func (l logFolder) truncate(loss faults.Unsynced, random *rand.Rand) {
	for _, name := range slices.Sorted(maps.Keys(l)) {
		f := l[name]
		switch loss {
		case faults.UnsyncedKept:
			f.durable = len(f.data)
		case faults.UnsyncedTorn:
			f.durable += random.IntN(len(f.data) - f.durable + 1)
		}
		f.data = f.data[:f.durable]
	}
}

// Journal returns the storage for the pool's log, on the system disk.
func (m *Mount) Journal() journal.Storage { return logStorage{m} }

type logStorage struct{ m *Mount }

// with does something with a file that exists.
func (l logStorage) with(name string, do func(*logFile)) error {
	return l.m.cached(func() error {
		f := l.m.s.log[name]
		if f == nil {
			return &fs.PathError{Op: "open", Path: name, Err: fs.ErrNotExist}
		}
		do(f)
		return nil
	})
}

func (l logStorage) Read(name string) (data []byte, err error) {
	err = l.with(name, func(f *logFile) { data = slices.Clone(f.data) })
	return data, err
}

func (l logStorage) Glob(pattern string) (names []string, err error) {
	err = l.m.cached(func() error {
		for name := range l.m.s.log {
			if matches, err := path.Match(pattern, name); err != nil {
				return err
			} else if matches {
				names = append(names, name)
			}
		}
		return nil
	})
	return names, err
}

func (l logStorage) Create(name string) (journal.Writer, error) {
	w := logWriter{l.m, &logFile{}}
	return w, l.m.cached(func() error {
		l.m.s.log[name] = w.file
		return nil
	})
}

func (l logStorage) Rename(from, to string) error {
	return l.with(from, func(f *logFile) {
		delete(l.m.s.log, from)
		l.m.s.log[to] = f
	})
}

func (l logStorage) Remove(name string) error {
	return l.with(name, func(*logFile) { delete(l.m.s.log, name) })
}

type logWriter struct {
	m    *Mount
	file *logFile
}

func (w logWriter) Write(b []byte) (n int, err error) {
	err = w.m.access(System, func(*disk.Health) time.Duration { return 0 }, func(h *disk.Health) error {
		if h.Full {
			return syscall.ENOSPC
		}
		w.file.data, n = append(w.file.data, b...), len(b)
		return nil
	})
	return n, err
}

// Sync covers only what was written before it began.
func (w logWriter) Sync() error {
	var size int
	begin := func(h *disk.Health) time.Duration {
		size = len(w.file.data)
		return sim.DefaultSyncTime + h.Slow
	}
	return w.m.access(System, begin, func(h *disk.Health) error {
		if !h.Flush() {
			return syscall.EIO
		}
		w.file.durable = max(w.file.durable, size)
		return nil
	})
}

func (w logWriter) Close() error { return nil }
