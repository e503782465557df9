package history

import (
	"encoding/json/v2"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"holdfast/xen/base/worker"
	"holdfast/xen/observe/history/store"
	"holdfast/xen/observe/history/timeline"
)

const (
	// PulseFile is the name of the file in the state directory.
	PulseFile = "pulse"
	// pulseSize fits into one sector, so the file can be overwritten in place.
	pulseSize = 256
)

type storedPulse struct {
	timeline.Pulse
	// AheadNanos is how far the pool's clock was ahead of this machine's. The next run uses that until it has compared them itself.
	AheadNanos int64 `json:"ahead"`
}

// pulseFile has the last time at which the daemon was alive. It is all that tells when a whole site lost its power.
type pulseFile struct {
	path                 string
	history              *store.Store
	previous             storedPulse // zero if there is none, or it cannot be read
	writtenAt, durableAt time.Time

	worker  worker.Queue
	due     atomic.Pointer[storedPulse]
	syncDue atomic.Bool
	closed  atomic.Bool
}

func openPulse(state string, s *store.Store) *pulseFile {
	f := &pulseFile{path: filepath.Join(state, PulseFile), history: s}
	if text, err := os.ReadFile(f.path); err != nil || json.Unmarshal(text, &f.previous) != nil {
		f.previous = storedPulse{}
	}
	return f
}

// write never waits. It replaces a pulse that the disk has not taken yet.
func (f *pulseFile) write(p storedPulse, durable bool) {
	if f.writtenAt.IsZero() {
		f.commitHistory() // the run's first entry is about to be the only place that has the previous pulse
	}
	f.due.Store(&p)
	if f.writtenAt = time.Now(); durable {
		f.durableAt = f.writtenAt
		f.syncDue.Store(true)
	}
	f.worker.AddOnce("write", f.store)
}

// commitHistory has the entries so far made durable before the next pulse. It does not wait.
func (f *pulseFile) commitHistory() { f.worker.AddOnce("commit", func() { f.history.Commit() }) }

// store ignores errors. A system disk that fails is reported by its sensor, and a pulse that is old only moves the beginning of an outage.
func (f *pulseFile) store() {
	text, err := json.Marshal(f.due.Load())
	if err != nil || f.closed.Load() {
		return
	}
	out, err := os.OpenFile(f.path, os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return
	}
	defer out.Close()
	if _, err = fmt.Fprintf(out, "%-*s\n", pulseSize-1, text); err == nil && f.syncDue.Swap(false) {
		_ = out.Sync()
		f.history.Synced(f.path)
	}
}

func (f *pulseFile) close() { f.closed.Store(true) }
