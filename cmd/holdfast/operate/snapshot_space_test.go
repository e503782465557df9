package operate

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/disk/device"
	"holdfast/xen/machine/storage/storagetest"
	"holdfast/xen/testbed/daemontest"
)

const smallDiskMiB = 16

// hookedFiles are a host's real files. opening, if it is set, is called before one is opened.
type hookedFiles struct {
	device.Opener
	opening atomic.Pointer[func(path string)]
	medium  string // the image of their file system, after mountSmall
}

func hookFiles(m *daemontest.Member) *hookedFiles {
	f := &hookedFiles{Opener: device.System}
	m.Devices = f
	return f
}

func (f *hookedFiles) CanClone(path, folder string) bool {
	return device.CanClone(f.Opener, path, folder)
}

func (f *hookedFiles) Open(path string, size int64) (device.Device, error) {
	if hook := f.opening.Load(); hook != nil {
		(*hook)(path)
	}
	return f.Opener.Open(path, size)
}

// smallPool has hosts with small file systems of their own, a VM db at level ha that is full of the letter A, and its snapshot A.
func smallPool(t *testing.T, fileSystem string) *daemontest.Pool {
	if os.Geteuid() != 0 {
		t.Skip("loop devices need root")
	}
	storagetest.Need(t, "mkfs."+fileSystem)
	p := daemontest.Start(t)
	for _, m := range []*daemontest.Member{p.A, p.B} {
		mountSmall(t, m, fileSystem)
	}
	succeeds(t, p.A, "create", "db", "--disk", fmt.Sprint(smallDiskMiB, "M"), "--memory", "64M", "--level", "ha", "--when-ready")
	require.NoError(t, fillGuest(p.A, "db", "A"))
	succeeds(t, p.A, "snapshot", "take", "db", "A")
	return p
}

func mountSmall(t *testing.T, m *daemontest.Member, fileSystem string) {
	image := filepath.Join(t.TempDir(), "image")
	storagetest.Run(t, "truncate", "--size=1G", image)
	storagetest.Run(t, "mkfs."+fileSystem, "-q", image)
	m.Stop()
	require.NoError(t, os.MkdirAll(m.Copies(""), 0o700))
	if out, err := exec.Command("mount", "-o", "loop", image, m.Copies("")).CombinedOutput(); err != nil {
		t.Skipf("%v: %s", err, out)
	}
	t.Cleanup(func() { storagetest.Run(t, "umount", "--lazy", m.Copies("")) })
	hookFiles(m).medium = image
	m.Start()
	hearsAll(m)
}

func onSmallPools(t *testing.T, test func(*testing.T, *daemontest.Pool)) {
	for _, fileSystem := range []string{"xfs", "ext4"} {
		daemontest.RunVirtual(t, fileSystem, func(t *testing.T) { test(t, smallPool(t, fileSystem)) })
	}
}

func fillGuest(m *daemontest.Member, vm, letter string) error {
	c, err := daemontest.DialDisk(m.Disk(vm))
	if err != nil {
		return err
	}
	defer c.Close()
	for i := range int64(smallDiskMiB) {
		if err := c.Write(i<<20, bytes.Repeat([]byte(letter), 1<<20)); err != nil {
			return err
		}
	}
	return c.Flush()
}

func requireGuestHas(t *testing.T, m *daemontest.Member, disk, letter string, size int) {
	t.Helper()
	c, err := daemontest.DialDisk(m.Disk(disk))
	require.NoError(t, err)
	defer c.Close()
	for at := 0; at < size; at += 1 << 20 {
		data := make([]byte, min(1<<20, size-at))
		require.NoError(t, c.Read(int64(at), data))
		require.Equal(t, len(data), bytes.Count(data, []byte(letter)), "%s at %d", disk, at)
	}
}

// leaveFree has a foreign file take all of a host's space but some bytes. With 0 it takes root's reserve too.
func leaveFree(m *daemontest.Member, keep int64) error {
	f, err := os.OpenFile(m.Copies("foreign"), os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	for step := int64(256 << 20); step >= 4096; {
		size, _ := device.SizeOf(f.Name())
		free, _ := device.Room(m.Copies(""))
		if keep > 0 && free-step < keep || unix.Fallocate(int(f.Fd()), 0, size, step) != nil {
			step /= 2
		}
	}
	return nil
}

// requireLetters checks that a host's snapshots are each full of one of some letters.
func requireLetters(t *testing.T, m *daemontest.Member, want ...string) {
	t.Helper()
	var letters []string
	for _, folder := range snapshotFolders(m) {
		data, err := os.ReadFile(filepath.Join(folder, "xvda.raw"))
		require.NoError(t, err)
		require.Equal(t, smallDiskMiB<<20, bytes.Count(data, data[:1]))
		letters = append(letters, string(data[:1]))
	}
	require.ElementsMatch(t, want, letters)
}

func TestGuestOverwritesItsDiskAtTheLimitOfSnapshots(t *testing.T) {
	onSmallPools(t, func(t *testing.T, p *daemontest.Pool) {
		before := find(p.A.Status(), "db")
		require.NoError(t, fillGuest(p.A, "db", "B"))
		require.NoError(t, leaveFree(p.A, (256+smallDiskMiB*3/2)<<20))
		agrees(t, p.A, 0, "snapshot", "take", "db", "B")
		require.NoError(t, leaveFree(p.A, (smallDiskMiB+4)<<20)) // another program takes nearly all that is not reserved
		require.NoError(t, fillGuest(p.A, "db", "C"))
		require.NoError(t, os.Truncate(p.A.Copies("foreign"), 0))
		require.NoError(t, leaveFree(p.A, (256+smallDiskMiB/2)<<20))
		require.Contains(t, agrees(t, p.A, exitRefused, "snapshot", "take", "db", "C"), "not enough space")
		require.Contains(t, agrees(t, p.A, exitRefused, "clone", "db", "copy"), "not enough space")
		p.W.AwaitToDo("SPACE_LOW", "", "a")
		p.W.Await(func(s *v1.StatusResponse) bool { return s.Members[0].SnapshotBytes>>20 == 2*smallDiskMiB })

		require.NoError(t, fillGuest(p.A, "db", "D"))
		requireGuestHas(t, p.A, "db", "D", smallDiskMiB<<20)
		requireLetters(t, p.A, "A", "B")
		require.Equal(t, before.Revision, find(p.A.Status(), "db").Revision, "a copy has failed")
	})
}

func TestFileSystemFillsDuringASnapshot(t *testing.T) {
	onSmallPools(t, func(t *testing.T, p *daemontest.Pool) {
		require.NoError(t, fillGuest(p.A, "db", "B"))
		written := make(chan error, 1)
		p.A.Devices.(*hookedFiles).opening.Store(new(func(path string) {
			if strings.HasSuffix(path, ".partial/xvda.raw") {
				written <- errors.Join(leaveFree(p.A, 0), fillGuest(p.A, "db", "C"))
			}
		}))
		_, said, code := holdfast(t, p.A.Socket, "snapshot", "take", "db", "B")
		require.NotZero(t, code, said)
		require.Contains(t, said, "space")
		require.NoError(t, <-written)
		requireGuestHas(t, p.A, "db", "C", smallDiskMiB<<20)
		require.Equal(t, v1.VM_REDUNDANT, find(p.A.Status(), "db").State)
		awaitHolders(p.A, "A:a,b")
		requireLetters(t, p.A, "A")
		requireLetters(t, p.B, "A")

		require.NoError(t, leaveFree(p.A, 0))
		succeeds(t, p.A, "snapshot", "delete", "db", "A", "--confirm", "db")
		awaitNoSnapshotFolder(p.A)
	})
}

func TestNewDisksLeaveTheReservation(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := smallPool(t, "xfs")
		succeeds(t, p.A, "clone", "db", "copy")
		succeeds(t, p.A, "snapshot", "delete", "db", "A", "--confirm", "db")
		restart(p.A) // it has to find that the clone shares blocks
		awaitDB(p.A, v1.VM_REDUNDANT)
		awaitReserved := func(mib uint64) {
			p.A.Await(func(s *v1.StatusResponse) bool { return s.Members[0].SnapshotReservedBytes>>20 == mib })
		}
		awaitReserved(2 * smallDiskMiB)
		require.NoError(t, leaveFree(p.A, (2*smallDiskMiB+8)<<20))
		create := []string{"create", "new", "--disk", "8M", "--memory", "64M", "--level", "none"}
		require.Contains(t, agrees(t, p.A, exitRefused, create...), "free for disks")
		require.Contains(t, agrees(t, p.A, exitRefused, "config", "db", "--add-disk", "xvdb=8M"), "free")
		require.Contains(t, agrees(t, p.A, exitRefused, "grow", "db", "xvda", fmt.Sprint(smallDiskMiB+8, "M")), "reserved")

		succeeds(t, p.A, "set", "a", "snapshot-reserve=50")
		awaitReserved(smallDiskMiB)
		succeeds(t, p.A, append(create, "--dry-run")...)

		require.NoError(t, fillGuest(p.A, "copy", "B"))
		requireGuestHas(t, p.A, "db", "A", smallDiskMiB<<20)
		awaitReserved(0)
	})
}

// With one full host the guest continues on the other copy. With two, its writes wait until there is space.
func TestForeignFileTakesTheReservation(t *testing.T) {
	for _, hosts := range []string{"one", "both"} {
		daemontest.RunVirtual(t, hosts, func(t *testing.T) {
			p := smallPool(t, "xfs")
			require.NoError(t, leaveFree(p.A, 0))
			require.Contains(t, p.W.AwaitToDo("SPACE_LOW", "", "a").Text, "Its copies fail")
			if hosts == "one" {
				require.NoError(t, fillGuest(p.A, "db", "B"))
				awaitDB(p.A, v1.VM_ONE_COPY)
				requireLetters(t, p.A, "A")
				require.NoError(t, os.Remove(p.A.Copies("foreign")))
			} else {
				require.NoError(t, leaveFree(p.B, 0))
				written := make(chan error, 1)
				go func() { written <- fillGuest(p.A, "db", "B") }()
				p.A.AwaitToDo("COPY_UNUSABLE", "db", "a")
				p.A.AwaitToDo("COPY_UNUSABLE", "db", "b")
				require.Empty(t, written)
				succeeds(t, p.A, "snapshot", "delete", "db", "A", "--confirm", "db")
				require.NoError(t, <-written)
			}
			awaitDB(p.A, v1.VM_REDUNDANT)
			requireGuestHas(t, p.A, "db", "B", smallDiskMiB<<20)
		})
	}
}

// As after any failure of the last copy, the guest gets the error.
func TestForeignFileTakesTheReservationOfAnOnlyCopy(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := smallPool(t, "xfs")
		p.B.PowerOff()
		awaitDB(p.A, v1.VM_ONE_COPY)
		require.NoError(t, leaveFree(p.A, 0))
		require.Error(t, fillGuest(p.A, "db", "B"))
		require.NoError(t, os.Remove(p.A.Copies("foreign")))
		require.NoError(t, fillGuest(p.A, "db", "B"))
		requireGuestHas(t, p.A, "db", "B", smallDiskMiB<<20)
		requireLetters(t, p.A, "A")
	})
}

func TestSnapshotWithoutSpaceOnTheOtherHost(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := smallPool(t, "xfs")
		take := []string{"snapshot", "take", "db", "second"}
		require.NotContains(t, succeeds(t, p.W, append(take, "--dry-run")...), "would not get")
		require.NoError(t, leaveFree(p.B, 100<<20))
		require.Contains(t, succeeds(t, p.W, append(take, "--dry-run")...), "b would not get the snapshot yet: not enough space")
		require.Contains(t, succeeds(t, p.W, take...), "b does not have the snapshot yet: not enough space")
		require.NoError(t, os.Remove(p.B.Copies("foreign")))
		awaitHolders(p.W, "A:a,b", "second:a,b")
	})
}
