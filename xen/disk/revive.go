package disk

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"holdfast/xen/disk/device"

	"golang.org/x/sys/unix"
)

// After an error of its disk the kernel writes to a file system no more until that is mounted anew, though the disk works again:
//
//	read-only, and nobody has files open ─► unmounted ─► checked, as soon as the disk takes writes ─► mounted as before
//
// Holdfast does so where nothing but copies is there, and leaves the rest to people.

// mounts guards the file system with the copies. Whoever opens, makes or removes one needs it to stay.
var mounts struct {
	sync.RWMutex
	away  *mount        // what is unmounted at present; nil: nothing
	why   error         // it still is; nil: that was not tried yet
	since time.Time     // when that was done last
	rest  time.Duration // for how long it is not done again
	tried time.Time     // when it was tried last to mount it
}

const (
	// A file system that was unmounted is left alone for a while, twice as long each time: each check is hard on a disk that is dying. After
	// forgotten it begins anew.
	leastRest, mostRest, forgotten = time.Minute, 16 * time.Minute, time.Hour
	// checkEvery is how often it is checked while the disk still fails.
	checkEvery = 5 * time.Second
)

var (
	// ErrTooSoon is wrapped when a file system became read-only again soon after it was mounted anew.
	ErrTooSoon = errors.New("its disk failed again soon after it was checked")
	// errAway is why there are no copies in the meantime.
	errAway = fmt.Errorf("%w: it is unmounted, and is being checked", unix.EROFS)
)

// home is the folder with all copies.
func (p Place) home() string { return filepath.Dir(p.Folder) }

// stay keeps the file system with the copies where it is until done is called.
func (p Place) stay() (done func(), err error) {
	if !mounts.TryRLock() { // it takes as long as the check
		return nil, errAway
	}
	if mounts.away == nil || mounts.away.folder != p.home() {
		return mounts.RUnlock, nil
	}
	defer mounts.RUnlock()
	if mounts.why != nil {
		return nil, fmt.Errorf("%w: %w", errAway, mounts.why)
	}
	return nil, errAway
}

// Revive mounts the file system with the copies anew if the kernel had made it read-only. None of them may be open. anew: nobody else had done so.
func (p Place) Revive() (anew bool, err error) {
	if !mounts.TryLock() {
		return false, fmt.Errorf("%w: a copy is just being opened or made", unix.EBUSY)
	}
	defer mounts.Unlock()
	if mounts.away == nil {
		if f, err := os.CreateTemp(p.home(), "try-"); err == nil {
			return false, errors.Join(f.Close(), os.Remove(f.Name()))
		}
		if err := unmount(p.home()); err != nil {
			return false, err
		}
	}
	if time.Since(mounts.tried) < checkEvery {
		return false, errAway
	}
	mounts.tried = time.Now()
	m := mounts.away
	if mounts.why = m.again(); mounts.why != nil {
		return false, mounts.why
	}
	mounts.away = nil
	return true, m.device.Close()
}

// unmount does so with a read-only file system, and remembers how it was mounted.
func unmount(folder string) error {
	after := time.Since(mounts.since)
	if after < mounts.rest {
		return ErrTooSoon
	}
	for _, program := range []string{"fsck", "mount"} {
		if _, err := exec.LookPath(program); err != nil {
			return err
		}
	}
	table, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return err
	}
	m, found := findMount(string(table), folder)
	if !found {
		return fmt.Errorf("%s is not a separate file system, or was mounted read-only", folder)
	}
	if m.device, err = os.Open(m.source); err != nil {
		return err
	}
	if !m.isOnDevice() {
		return errors.Join(fmt.Errorf("%s is no longer the device of %s", m.source, folder), m.device.Close())
	}
	if err := unix.Unmount(folder, 0); err != nil {
		return errors.Join(fmt.Errorf("unmount %s: %w", folder, err), m.device.Close())
	}
	mounts.away, mounts.since, mounts.tried = &m, time.Now(), time.Time{}
	mounts.rest = nextRest(mounts.rest, after)
	return nil
}

// nextRest returns how long a file system is left alone that is unmounted so long after the last time.
func nextRest(last, after time.Duration) time.Duration {
	if after > forgotten {
		return leastRest
	}
	return min(2*last, mostRest)
}

// again checks a file system and mounts it, unless a person has done so.
func (m *mount) again() error {
	table, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return err
	}
	if _, found := findMount(string(table), m.folder); found {
		return nil
	}
	if !device.Same(m.source, fmt.Sprintf("/proc/self/fd/%d", m.device.Fd())) { // fsck writes, so it must not get another one (R11)
		return fmt.Errorf("%s is no longer the device of %s", m.source, m.folder)
	}
	// The kernel still has in memory what the disk did not take. fsck would find that, and the next mount what is there.
	if err := unix.IoctlSetInt(int(m.device.Fd()), unix.BLKFLSBUF, 0); err != nil {
		return fmt.Errorf("drop the kernel's cache of %s: %w", m.source, err)
	}
	if err := run("fsck", "-p", "-f", m.source); err != nil { // all of it: the failing disk did not take the mark that something is wrong
		return err
	}
	return run("mount", "-t", m.kind, "-o", m.options, m.source, m.folder)
}

// run runs a program. fsck says with 1 that it has mended something.
func run(program string, args ...string) error {
	said, err := exec.Command(program, args...).CombinedOutput()
	if exit := (*exec.ExitError)(nil); err == nil || program == "fsck" && errors.As(err, &exit) && exit.ExitCode() == 1 {
		return nil
	}
	return fmt.Errorf("%s %s: %w: %s", program, strings.Join(args, " "), err, strings.Join(strings.Fields(string(said)), " "))
}

// mount is how a file system was mounted.
type mount struct {
	folder, source, kind, options string
	device                        *os.File // one in a file stays as long as it is open
}

// isOnDevice reports whether the mounted file system is on the open device, which may only have taken the name of its own. Btrfs has
// a device number of no device, with the major 0, and its fsck writes nothing.
func (m *mount) isOnDevice() bool {
	var folder, source unix.Stat_t
	if unix.Stat(m.folder, &folder) != nil { // XFS answers nothing after it has shut down, and its fsck writes nothing either
		return m.kind == "xfs"
	}
	return unix.Major(uint64(folder.Dev)) == 0 || unix.Fstat(int(m.device.Fd()), &source) == nil && source.Rdev == folder.Dev
}

// findMount returns what is mounted at a folder, as proc(5) describes it. Not found: nothing, a part of something, or what its owner wants read-only.
func findMount(table, folder string) (m mount, found bool) {
	there := strings.NewReplacer(`\`, `\134`, " ", `\040`, "\t", `\011`, "\n", `\012`).Replace(folder)
	for line := range strings.Lines(table) {
		before, after, _ := strings.Cut(line, " - ")
		how, what := strings.Fields(before), strings.Fields(after)
		if len(how) < 6 || len(what) < 3 || how[4] != there {
			continue
		}
		m = mount{folder: folder, source: what[1], kind: what[0], options: how[5]}
		for option := range strings.SplitSeq(what[2], ",") {
			if option != "rw" && option != "ro" && option != "emergency_ro" && option != "shutdown" {
				m.options += "," + option
			}
		}
		found = how[3] == "/" && strings.HasPrefix(how[5], "rw") && strings.HasPrefix(m.source, "/dev/")
	}
	return m, found
}
