package operate

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protojson"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/member"
	"holdfast/xen/testbed/daemontest"
)

// The block lostBlock of xvdb is the one that tests damage in both copies.
const (
	lostBlock   = 35
	lostSectors = "sectors 280 to 287 of xvdb"
)

// rottingGuest is a twoDiskGuest whose hosts have the destination nas.
type rottingGuest struct {
	*daemontest.Pool
	t   *testing.T
	nas string
}

func newRottingGuest(t *testing.T) *rottingGuest {
	g := &rottingGuest{Pool: twoDiskGuest(t, "ha"), t: t, nas: t.TempDir()}
	g.A.Backups, g.B.Backups = member.Destinations{"nas": {Folder: g.nas}}, member.Destinations{"nas": {Folder: g.nas}}
	restart(g.A, g.B)
	awaitDB(g.A, v1.VM_REDUNDANT)
	return g
}

// rot damages a block of a host's copy.
func (g *rottingGuest) rot(m *daemontest.Member, disk string, block int64) {
	paths := map[string]string{"xvda": g.A.Image("db"), "xvdb": g.A.Image("db/xvdb")}
	if m == g.B {
		paths = map[string]string{"xvda": filepath.Join(m.Copies("db"), "data"), "xvdb": filepath.Join(m.Copies("db"), "data-xvdb")}
	}
	spoil(g.t, paths[disk], block)
}

func (g *rottingGuest) loseBlock() {
	g.rot(g.A, "xvdb", lostBlock)
	g.rot(g.B, "xvdb", lostBlock)
}

// wantedDisks returns the disks of a twoDiskGuest, with or without zeros in place of lostBlock.
func wantedDisks(lost bool) [][]byte {
	disks := [][]byte{bytes.Repeat([]byte("A"), twoDisks["db"]), bytes.Repeat([]byte("A"), twoDisks["db/xvdb"])}
	if lost {
		clear(disks[1][lostBlock*blockBytes:][:blockBytes])
	}
	return disks
}

func requireBackupHas(t *testing.T, backup []byte, want [][]byte) {
	t.Helper()
	_, disks := unpack(t, bytes.NewReader(backup))
	require.True(t, slices.EqualFunc(want, disks, bytes.Equal), "the backup has other data")
}

func requireVMHas(t *testing.T, m *daemontest.Member, vm string, want [][]byte) {
	t.Helper()
	requireBackupHas(t, []byte(succeeds(t, m, "backup", vm, "-")), want)
}

func requireSnapshotHas(t *testing.T, m *daemontest.Member, want [][]byte) {
	t.Helper()
	for i, name := range []string{"xvda.raw", "xvdb.raw"} {
		data, err := os.ReadFile(filepath.Join(snapshotFolders(m)[0], name))
		require.NoError(t, err)
		require.True(t, bytes.Equal(want[i], data), "%s on %s has other data", name, m.Name())
	}
}

func TestBadBlocksOfOneCopyStopNothing(t *testing.T) {
	t.Parallel()
	for _, command := range []string{"backup", "snapshot", "clone"} {
		daemontest.RunVirtual(t, command, func(t *testing.T) {
			g := newRottingGuest(t)
			for _, block := range []int64{3, 515, 1027, 1539, 2304} { // the last one has a single sector
				g.rot(g.A, "xvda", block)
			}
			g.rot(g.A, "xvdb", lostBlock)
			switch command {
			case "backup":
				requireVMHas(t, g.A, "db", wantedDisks(false))
			case "snapshot":
				succeeds(t, g.A, "snapshot", "take", "db")
				requireSnapshotHas(t, g.A, wantedDisks(false))
				requireSnapshotHas(t, g.B, wantedDisks(false))
			case "clone":
				succeeds(t, g.A, "clone", "db", "copy")
				requireVMHas(t, g.A, "copy", wantedDisks(false))
			}
			require.NotContains(t, succeeds(t, g.A, "events"), "zeros")
		})
	}
}

func TestBackupListsLostSectors(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g, path := newRottingGuest(t), filepath.Join(t.TempDir(), "db.tar")
		g.loseBlock()
		require.Contains(t, succeeds(t, g.A, "backup", "db", path), lostSectors)
		backup, err := os.ReadFile(path)
		require.NoError(t, err)
		requireBackupHas(t, backup, wantedDisks(true))
		require.Contains(t, succeeds(t, g.W, "backup", "db", "--to", "nas"), lostSectors)
		time.Sleep(time.Minute)
		said := succeeds(t, g.A, "events")
		require.Contains(t, said, "The backup of db has zeros in "+lostSectors)
		require.Contains(t, said, "corrupt in the same place: sectors 256 to 383 of xvdb")

		require.Contains(t, succeeds(t, g.A, "restore", "db", path, "--dry-run"), lostSectors)
		require.Contains(t, succeeds(t, g.A, "restore", "file", path, "--confirm", "file"), lostSectors)
		stored := filesIn(t, g.nas, "*.tar")[0]
		require.Contains(t, succeeds(t, g.A, "restore", "copy", stored, "--from", "nas", "--confirm", "copy"), lostSectors)

		said = succeeds(t, g.A, "restore", "db", stored, "--from", "nas", "--confirm", "db")
		require.Contains(t, said, "The restored data of db has zeros in "+lostSectors)
		require.Regexp(t, `The snapshot before-revert-\S+ of db has zeros in `+lostSectors, said)
		requireVMHas(t, g.A, "db", wantedDisks(true))

		succeeds(t, g.A, "stop", "db")
		require.Contains(t, succeeds(t, g.A, "restore", "db", path, "--confirm", "db"), lostSectors)
	})
}

func TestSnapshotAndCloneListLostSectors(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := newRottingGuest(t)
		g.loseBlock()
		require.Contains(t, succeeds(t, g.W, "snapshot", "take", "db", "A"), lostSectors)
		requireSnapshotHas(t, g.A, wantedDisks(true))
		requireSnapshotHas(t, g.B, wantedDisks(true))
		require.Contains(t, succeeds(t, g.W, "snapshot", "list", "db"), lostSectors)
		require.Contains(t, succeeds(t, g.W, "clone", "db", "present"), lostSectors)
		requireVMHas(t, g.A, "present", wantedDisks(true))
		require.Contains(t, succeeds(t, g.W, "clone", "db", "past", "--snapshot", "A"), lostSectors)

		g.A.PowerOff() // the fetched snapshot has the list too
		awaitDB(g.B, v1.VM_ONE_COPY)
		revert := append(slices.Clone(revertToA), "--discard-present", "--when-ready")
		require.Contains(t, succeeds(t, g.B, append(revert, "--dry-run")...), lostSectors)
		require.Contains(t, succeeds(t, g.B, revert...), lostSectors)
	})
}

func TestBlockOfAnUnreachableCopyIsNotLost(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := newRottingGuest(t)
		g.B.PowerOff()
		awaitDB(g.A, v1.VM_ONE_COPY)
		g.rot(g.A, "xvdb", lostBlock)
		require.Contains(t, isRefused(t, g.A, "backup", "db", os.DevNull), lostSectors+" cannot be read on a, and b may have")

		// The copy on b is outdated when it returns.
		b := startBackup(t, g.A, "-")
		<-b.begun
		g.B.PowerOn()
		stderr, code := b.finish()
		require.Zero(t, code, stderr)
		requireBackupHas(t, b.data.Bytes(), wantedDisks(false))
	})
}

// The way out if the other host will not return.
func TestBlockIsLostOnceTheOtherCopyIsGivenUp(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := newRottingGuest(t)
		g.B.PowerOff()
		awaitDB(g.A, v1.VM_ONE_COPY)
		g.rot(g.A, "xvdb", lostBlock)
		succeeds(t, g.A, "protect", "db", "none")
		require.Contains(t, succeeds(t, g.A, "backup", "db", os.DevNull), lostSectors)
	})
}

// While the reader stalls, the guest writes beside a bad block, and later over it.
func TestBadBlockIsFetchedBeforeTheGuestOverwritesIt(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := newRottingGuest(t)
		g.rot(g.A, "xvdb", lostBlock+1)
		g.loseBlock()
		b := startBackup(t, g.A, "-")
		<-b.begun
		c, err := daemontest.DialDisk(g.A.Disk("db/xvdb"))
		require.NoError(t, err)
		require.NoError(t, c.Write((lostBlock-1)*blockBytes, bytes.Repeat([]byte("B"), blockBytes)))
		require.NoError(t, c.Close())
		time.Sleep(time.Second)
		overwrite(t, g.A, "B")
		stderr, code := b.finish()
		require.Zero(t, code, stderr)
		require.Contains(t, stderr, lostSectors)
		requireBackupHas(t, b.data.Bytes(), wantedDisks(true))
	})
}

func TestBackupsFromBeforeALossAreKept(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := newRottingGuest(t)
		succeeds(t, g.W, "set", "db", "backup-to=nas", "backup-every=20s", "backup-keep=1")
		awaitBackup(g.W, "a")
		intact := filepath.Join(g.nas, filesIn(t, g.nas, "*.tar")[0])
		g.loseBlock()
		awaitBackup(g.W, "a")
		damaged := filepath.Join(g.nas, slices.Max(filesIn(t, g.nas, "*.tar")))
		awaitBackup(g.W, "a")
		awaitBackup(g.W, "a")
		require.NoFileExists(t, damaged)
		succeeds(t, g.W, "set", "db", "backup-to=off")
		time.Sleep(10 * time.Second) // of virtual time: the scheduler looks every two seconds, and no status shows that it has
		succeeds(t, g.W, "set", "db", "backup-to=nas")
		awaitBackup(g.W, "a")
		awaitBackup(g.W, "a")
		require.FileExists(t, intact)

		overwrite(t, g.A, "B")
		awaitBackup(g.W, "a")
		awaitBackup(g.W, "a")
		require.NoFileExists(t, intact)
	})
}

func TestDryRunVerifiesABackupWhileTheVMRuns(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g, path := newDiskGuest(t, daemontest.Start(t), "ha"), filepath.Join(t.TempDir(), "db.tar")
		succeeds(t, g.A, "backup", "db", path)
		verify := func(wantCode int, wantState v1.DoResponse_State, wantText string) {
			out, stderr, code := holdfast(t, g.A.Socket, "restore", "db", path, "--dry-run")
			require.Equal(t, wantCode, code, stderr)
			require.Contains(t, out+stderr, wantText)
			out, stderr, code = holdfast(t, g.A.Socket, "restore", "db", path, "--dry-run", "--json")
			require.Equal(t, wantCode, code, stderr)
			answer := &v1.DoResponse{}
			require.NoError(t, protojson.Unmarshal([]byte(out), answer))
			require.Equal(t, wantState, answer.State)
			require.Contains(t, answer.Text, wantText)
		}
		verify(0, v1.DoResponse_POSSIBLE, "holdfast stop db")
		spoil(t, path, 100)
		verify(exitRefused, v1.DoResponse_REFUSED, "checksum does not match")
		require.NoError(t, os.Remove(path))
		verify(exitRefused, v1.DoResponse_REFUSED, "no such file")
	})
}

// On XFS a snapshot or a clone shares the bad block, unless somebody reads it.
func TestBadBlocksOfAStoppedVMStopNothing(t *testing.T) {
	const rotted = "sectors 4224 to 4231 of xvda"
	for _, fileSystem := range []string{"ext4", "xfs"} {
		daemontest.RunVirtual(t, fileSystem, func(t *testing.T) {
			p, want := smallPool(t, fileSystem), [][]byte{bytes.Repeat([]byte("B"), smallDiskMiB<<20)}
			require.NoError(t, fillGuest(p.A, "db", "B"))
			succeeds(t, p.A, "stop", "db")
			rotMedium(t, p.A, ".imported/db-*/xvda.raw")
			require.NotContains(t, succeeds(t, p.A, "clone", "db", "copy"), "zeros")
			requireVMHas(t, p.A, "copy", want)
			requireVMHas(t, p.A, "db", want)

			time.Sleep(time.Minute) // for the repair
			rotMedium(t, p.A, ".imported/db-*/xvda.raw")
			rotMedium(t, p.B, "db/data")
			clear(want[0][4224*512:][:blockBytes])
			require.Contains(t, succeeds(t, p.A, "clone", "db", "rest"), rotted)
			requireVMHas(t, p.A, "rest", want)
			said := succeeds(t, p.A, revertToA...)
			require.Contains(t, said, rotted)
			require.Eventually(t, func() bool { return len(snapshotFolders(p.B)) == 2 }, time.Minute, time.Second)
			for _, m := range []*daemontest.Member{p.A, p.B} {
				require.True(t, slices.ContainsFunc(snapshotFolders(m), func(folder string) bool {
					data, _ := os.ReadFile(filepath.Join(folder, "xvda.raw"))
					return bytes.Equal(data, want[0])
				}), "%s has the previous data", m.Name())
			}
		})
	}
}
