package operate

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/disk/device"
	"holdfast/xen/machine/storage/storagetest"
	"holdfast/xen/testbed/daemontest"
)

var revertToA = []string{"snapshot", "revert", "db", "A", "--confirm", "db"}

// changeSnapshotFile overwrites some bytes in a file of a host's first snapshot.
func changeSnapshotFile(t *testing.T, m *daemontest.Member, name string, at int64, data []byte) {
	path := filepath.Join(snapshotFolders(m)[0], name)
	require.NoError(t, os.Chmod(path, 0o600))
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	require.NoError(t, err)
	_, err = f.WriteAt(data, at)
	require.NoError(t, errors.Join(err, f.Close()))
}

func damageSnapshot(t *testing.T, hosts ...*daemontest.Member) {
	for _, m := range hosts {
		changeSnapshotFile(t, m, "xvda.raw", 4096, []byte("rot"))
	}
}

// rotMedium changes a block of a full disk of a smallPool below the file system, so that all files which share it are hit.
func rotMedium(t *testing.T, m *daemontest.Member, pattern string) {
	paths, _ := filepath.Glob(m.Copies(pattern))
	require.Len(t, paths, 1)
	storagetest.Run(t, "sync", "-f", paths[0])
	var extents []device.Extent
	require.NoError(t, device.Extents(paths[0], func(e device.Extent) { extents = append(extents, e) }))
	at := int64(33 * 64 << 10) // outside the samples of a closed copy, where it would count as a change from dom0
	for ; at >= extents[0].Length; extents = extents[1:] {
		at -= extents[0].Length
	}
	medium, err := os.OpenFile(m.Devices.(*hookedFiles).medium, os.O_WRONLY, 0)
	require.NoError(t, err)
	_, err = medium.WriteAt([]byte("rot"), extents[0].Physical+at)
	require.NoError(t, errors.Join(err, medium.Close()))
	storagetest.Run(t, "find", m.Copies(""), "-size", "+1M", "-exec", "dd", "if={}", "iflag=nocache", "count=0", "status=none", ";")
}

func TestRevertOfADiskWithABadBlockCanBeUndone(t *testing.T) {
	for _, state := range []string{"running", "off"} {
		daemontest.RunVirtual(t, state, func(t *testing.T) {
			p := smallPool(t, "xfs")
			require.NoError(t, fillGuest(p.A, "db", "B"))
			if state == "off" {
				succeeds(t, p.A, "stop", "db")
			}
			rotMedium(t, p.A, ".imported/db-*/xvda.raw")
			kept := regexp.MustCompile(`before-revert-[\d-]+`).FindString(succeeds(t, p.A, revertToA...))
			requireLetters(t, p.A, "A", "B")
			requireLetters(t, p.B, "A", "B")
			succeeds(t, p.A, "snapshot", "revert", "db", kept, "--confirm", "db")
			requireGuestHas(t, p.A, "db", "B", smallDiskMiB<<20)
		})
	}
}

func TestRevertStopsWithoutAnIntactUndo(t *testing.T) {
	for _, state := range []string{"running", "off"} {
		daemontest.RunVirtual(t, state, func(t *testing.T) {
			p := smallPool(t, "xfs")
			require.NoError(t, fillGuest(p.A, "db", "B"))
			if state == "off" {
				succeeds(t, p.A, "stop", "db")
			}
			p.B.PowerOff()
			awaitSilent(p.A, "b")
			rotMedium(t, p.A, ".imported/db-*/xvda.raw")
			guest := p.A.Host.Guest("db")
			_, said, code := holdfast(t, p.A.Socket, revertToA...)
			require.NotZero(t, code)
			require.Regexp(t, "cannot be kept|cannot keep the present data", said)
			require.True(t, guest == p.A.Host.Guest("db"))

			p.B.PowerOn()
			if state == "off" {
				succeeds(t, p.A, "start", "db", "--when-ready")
			}
			awaitDB(p.A, v1.VM_REDUNDANT)
			requireGuestHas(t, p.A, "db", "B", smallDiskMiB<<20)
		})
	}
}

func TestRevertAndCloneRepairTheirSnapshot(t *testing.T) {
	onSmallPools(t, func(t *testing.T, p *daemontest.Pool) {
		require.NoError(t, fillGuest(p.A, "db", "B"))
		succeeds(t, p.A, "stop", "db")
		damageSnapshot(t, p.A)
		succeeds(t, p.A, "clone", "db", "copy", "--snapshot", "A")
		requireGuestHas(t, p.A, "copy", "A", smallDiskMiB<<20)
		damageSnapshot(t, p.A)
		succeeds(t, p.B, revertToA...)
		requireLetters(t, p.A, "A", "B")
		requireGuestHas(t, p.A, "db", "A", smallDiskMiB<<20)
	})
}

func TestScrubRepairsASharedBlockInTheSnapshot(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := smallPool(t, "xfs")
		rotMedium(t, p.A, ".snapshots/*/xvda.raw")
		requireGuestHas(t, p.A, "db", "A", smallDiskMiB<<20)
		awaitEvent(t, p.A, "Bad blocks in the snapshot A of db on a were repaired")
		requireLetters(t, p.A, "A")
	})
}

func TestSnapshotDamageIsReportedUntilItIsRepaired(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := twoDiskGuest(t, "ha")
		succeeds(t, p.A, "snapshot", "take", "db", "A")
		overwrite(t, p.A, "B")
		p.B.PowerOff()
		damageSnapshot(t, p.A)
		p.W.AwaitToDo("SNAPSHOT_DAMAGED", "db", "a")
		awaitHolders(p.W, "A:b")
		require.Regexp(t, `holdfast_vm_wrong_data_total\{.*host="a".*\} 1`, metricsOf(p.A))
		require.Contains(t, agrees(t, p.A, exitRefused, revertToA...), "is damaged on a")
		p.B.PowerOn()
		awaitHolders(p.W, "A:a,b")
		requireSnapshotOf(t, "A", p.A, p.B)
	})
}

func TestSnapshotStaysUntilItsHomesHaveReadIt(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := twoDiskGuest(t, "ha")
		c := p.Join("c")
		onA, onC := addSnapshotFaults(t, p.A), addSnapshotFaults(t, c)
		succeeds(t, p.A, "snapshot", "take", "db", "A")
		onC.hang.Store(true)
		succeeds(t, p.A, "move-copy", "db", "--from", "b", "--to", "c", "--when-ready")
		onA.hang.Store(true) // so a neither repairs its damage nor reports it
		damageSnapshot(t, p.A)
		onC.hang.Store(false)
		time.Sleep(time.Minute)
		requireSnapshotOf(t, "A", p.B, c)
		onA.hang.Store(false)
		awaitNoSnapshotFolder(p.B)
		requireSnapshotOf(t, "A", p.A, c)
	})
}

func TestSnapshotIsRepairedFromOtherData(t *testing.T) {
	for _, source := range []string{"open copy", "closed copy", "other snapshot"} {
		daemontest.RunVirtual(t, source, func(t *testing.T) {
			p := twoDiskGuest(t, "ha")
			succeeds(t, p.A, "snapshot", "take", "db", "A")
			switch source {
			case "closed copy":
				succeeds(t, p.A, "stop", "db")
			case "other snapshot":
				succeeds(t, p.A, "snapshot", "take", "db", "again")
				overwrite(t, p.A, "B")
			}
			for _, m := range []*daemontest.Member{p.A, p.B} {
				changeSnapshotFile(t, m, "xvdb.raw", 4096, []byte("rot"))
			}
			awaitEvent(t, p.A, "of db on a were repaired")
			data, err := os.ReadFile(filepath.Join(snapshotFolders(p.A)[0], "xvdb.raw"))
			require.NoError(t, err)
			require.Equal(t, twoDisks["db/xvdb"], bytes.Count(data, []byte("A")))
		})
	}
}

// All versions of a block like PostgreSQL's control file, in which zeros follow a record and its CRC, have the same checksum.
func TestSnapshotIsNotRepairedWithAnotherVersion(t *testing.T) {
	onSmallPools(t, func(t *testing.T, p *daemontest.Pool) {
		write := func(record string) {
			block := make([]byte, 4096)
			copy(block, binary.LittleEndian.AppendUint32([]byte(record), crc32.Checksum([]byte(record), crc32.MakeTable(crc32.Castagnoli))))
			c, err := daemontest.DialDisk(p.A.Disk("db"))
			require.NoError(t, err)
			require.NoError(t, errors.Join(c.Write(4096, block), c.Flush(), c.Close()))
		}
		succeeds(t, p.A, "snapshot", "delete", "db", "A", "--confirm", "db")
		write("version 1")
		succeeds(t, p.A, "snapshot", "take", "db", "A")
		write("version 2")
		damageSnapshot(t, p.A, p.B)
		require.Contains(t, isRefused(t, p.A, revertToA...), "is damaged")
		write("version 1")
		awaitEvent(t, p.A, "of db on a were repaired")
	})
}

func TestCopyIsRepairedFromASnapshot(t *testing.T) {
	for _, level := range []string{"none", "ha"} {
		daemontest.RunVirtual(t, level, func(t *testing.T) {
			g := createdGuest(t, level)
			g.writes(g.A, "A", diskBlocks)
			succeeds(t, g.A, "snapshot", "take", "db", "A")
			spoil(t, g.image, 1)
			if level == "ha" {
				spoil(t, g.copyOn(g.B), 1)
			}
			time.Sleep(time.Minute)
			require.Equal(t, blocks{"A": diskBlocks}, g.holds(g.image))
			require.Equal(t, blocks{"A": diskBlocks}, g.reads(g.A))
		})
	}
}

func TestSnapshotRetainsALeavingHostThatReboots(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := twoDiskGuest(t, "ha")
		succeeds(t, p.A, "snapshot", "take", "db", "A")
		overwrite(t, p.A, "B")
		c, repair := joinUnwritable(p, "c")
		succeeds(t, p.A, "leave", "b", "--no-wait")
		p.B.PowerOff()
		damageSnapshot(t, p.A)
		repair()
		time.Sleep(time.Minute)
		require.Contains(t, p.A.AwaitToDo("CANNOT_LEAVE", "", "b").Text, "a lacks the snapshot A of db: it has corrupt")
		p.B.PowerOn()
		time.Sleep(2 * time.Minute)
		awaitLeft(p.A, "b")
		requireSnapshotOf(t, "A", p.A, c)
	})
}

func TestSnapshotRetainsItsLastHolderUntilItIsDeleted(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := twoDiskGuest(t, "ha")
		succeeds(t, p.A, "snapshot", "take", "db", "A")
		_, repair := joinUnwritable(p, "c")
		succeeds(t, p.A, "leave", "b", "--no-wait")
		p.B.PowerOff()
		require.NoError(t, os.RemoveAll(snapshotFolders(p.A)[0]))
		repair()
		time.Sleep(2 * time.Minute)
		require.Contains(t, p.A.AwaitToDo("CANNOT_LEAVE", "", "b").Text, "a lacks the snapshot A of db")
		require.Contains(t, isRefused(t, p.A, "leave", "b"), "would leave the pool with b: A of db")
		succeeds(t, p.A, "snapshot", "delete", "db", "A", "--confirm", "db")
		awaitLeft(p.A, "b")
	})
}

func TestSnapshotsThatDifferWithoutChecksums(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := twoDiskGuest(t, "ha")
		succeeds(t, p.A, "snapshot", "take", "db", "A")
		for _, m := range []*daemontest.Member{p.A, p.B} {
			changeSnapshotFile(t, m, "xvda.sums", 0, make([]byte, 64))
		}
		damageSnapshot(t, p.A)
		p.A.AwaitToDo("SNAPSHOT_DIFFERS", "db", "a")
		p.A.AwaitToDo("SNAPSHOT_DIFFERS", "db", "b")
		require.Contains(t, succeeds(t, p.A, append(revertToA, "--dry-run")...), "DIFFERS")
		require.Contains(t, isRefused(t, p.A, "leave", "b"), "would leave the pool with b")

		require.NoError(t, os.RemoveAll(snapshotFolders(p.A)[0]))
		time.Sleep(time.Minute) // the next scan
		awaitHolders(p.A, "A:a,b")
		requireSnapshotOf(t, "A", p.A, p.B)
	})
}

func TestSnapshotFileIsNoDisk(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := twoDiskGuest(t, "ha")
		succeeds(t, p.A, "snapshot", "take", "db", "A")
		image, symbolic, hard := filepath.Join(snapshotFolders(p.A)[0], "xvda.raw"), p.A.Copies("symbolic"), p.A.Copies("hard")
		require.NoError(t, errors.Join(os.Chmod(image, 0o600), os.Symlink(image, symbolic), os.Link(image, hard)))
		for _, path := range []string{image, symbolic, hard} {
			require.Contains(t, agrees(t, p.A, exitRefused, "config", "db", "--add-disk", "xvdc="+path, "--restart"), "belongs to the snapshot")
		}
	})
}

func TestRevertOfANewDiskWithAnOldName(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := twoDiskGuest(t, "ha")
		succeeds(t, p.A, "snapshot", "take", "db", "A")
		succeeds(t, p.A, "config", "db", "--remove-disk", "xvdb", "--restart", "--confirm", "db")
		image, size := filepath.Join(t.TempDir(), "archive"), twoDisks["db/xvdb"]
		require.NoError(t, os.WriteFile(image, bytes.Repeat([]byte("N"), size), 0o600))
		succeeds(t, p.A, "config", "db", "--add-disk", "xvdb="+image, "--restart")
		require.Contains(t, agrees(t, p.A, 0, revertToA...), "xvdb is not in the snapshot A, and is ZEROED")
		requireGuestHas(t, p.A, "db/xvdb", "\x00", size)
		succeeds(t, p.A, "snapshot", "revert", "db", find(p.A.Status(), "db").Snapshots[1].Name, "--confirm", "db")
		requireGuestHas(t, p.A, "db/xvdb", "N", size)

		for _, folder := range snapshotFolders(p.A) { // as an earlier release has taken them
			path := filepath.Join(folder, "manifest.json")
			text, err := os.ReadFile(path)
			require.NoError(t, err)
			require.NoError(t, os.WriteFile(path, []byte(strings.Replace(string(text), "predecessors", "unknown", 1)), 0o600))
		}
		require.Contains(t, succeeds(t, p.A, append(revertToA, "--dry-run")...), "DIFFERENT, removed disk")
	})
}

func TestSnapshotsFitOnAnEqualHost(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := smallPool(t, "xfs")
		want := []string{"A:a,c"}
		for i := range 4 {
			succeeds(t, p.A, "snapshot", "take", "db", fmt.Sprint("s", i))
			want = append(want, fmt.Sprint("s", i, ":a,c"))
		}
		require.NoError(t, fillGuest(p.A, "db", "B"))
		c := p.Join("c")
		mountSmall(t, c, "xfs")
		require.NoError(t, leaveFree(c, (256+4*smallDiskMiB)<<20))
		succeeds(t, p.A, "move-copy", "db", "--from", "b", "--to", "c", "--when-ready")
		awaitHolders(p.A, want...)
		requireLetters(t, c, "A", "A", "A", "A", "A")
	})
}

// The checksums of a guest's own device can be older than its data, so zeros there may be a write that the snapshot would undo.
func TestSnapshotDoesNotReplaceZerosOnAGuestsOwnDevice(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := newDiskGuest(t, daemontest.Start(t), "none")
		g.writes(g.A, "A", diskBlocks)
		succeeds(t, g.A, "snapshot", "take", "db", "A")
		g.fill(g.image, "\x00", 1)
		require.Contains(t, g.A.AwaitToDo("CORRUPT_SECTORS", "db", "a").Text, "sectors 0 to 7")
		time.Sleep(time.Minute) // several attempts at a repair
		require.Equal(t, blocks{"\x00": 1, "A": diskBlocks - 1}, g.holds(g.image))
	})
}
