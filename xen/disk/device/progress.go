package device

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// Progress tells a slow device from one that hangs. A request that the page cache answers is no evidence for either.
type Progress struct {
	// At is when the medium was last known to complete requests; zero: never. It is never later than the truth.
	At time.Time
	// Busy says that a call of the Device is under way.
	Busy bool
}

// ProgressOf returns that of a device. It may read sysfs, but does not wait for the medium. It compares with the last call, so it
// has to be called regularly while something waits.
func ProgressOf(d Device) Progress {
	if paced, is := d.(interface{ Progress() Progress }); is {
		return paced.Progress()
	}
	return Progress{Busy: true}
}

// counters are a result of Medium.Completed.
type counters struct {
	reads, writes uint64
	at            time.Time
}

// Progress implements ProgressOf.
func (p *Pacer) Progress(m Medium) Progress {
	now := counters{at: time.Now()}
	now.reads, now.writes = m.Completed()
	p.lock()
	defer p.mu.Unlock()
	before := p.counters
	p.counters = now
	// A RAID whose member hangs goes on reading from the others, so reads excuse no write.
	writing := p.running || p.writes > 0
	completes := now.writes > before.writes || now.reads > before.reads && !writing
	if completes && before.at.After(p.progressAt) {
		p.progressAt = before.at
	}
	return Progress{At: p.progressAt, Busy: writing || p.reads.Load() > 0}
}

// Progress implements ProgressOf.
func (f *file) Progress() Progress { return f.pacer.Progress(f) }

// Completed implements Medium. File systems without a single block device, such as NFS, Btrfs and ZFS, have no counters.
func (f *file) Completed() (reads, writes uint64) {
	text, _ := os.ReadFile(f.counterPath())
	const readsField, writesField = 0, 4 // see block/stat in the kernel's documentation
	if fields := strings.Fields(string(text)); len(fields) > writesField {
		reads, _ = strconv.ParseUint(fields[readsField], 10, 64)
		writes, _ = strconv.ParseUint(fields[writesField], 10, 64)
	}
	return reads, writes
}

func (f *file) counterPath() string {
	return fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(f.disk), unix.Minor(f.disk))
}
