package operate

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/member"
	"holdfast/xen/testbed/daemontest"
)

// guestWithStoredBackup returns a guest in disks.folder that has written since its backup, and the command that restores that.
func guestWithStoredBackup(t *testing.T) (g *diskGuest, restore []string) {
	g, nas := createdGuest(t, "ha"), t.TempDir()
	g.A.Backups, g.B.Backups = member.Destinations{"nas": {Folder: nas}}, member.Destinations{"nas": {Folder: nas}}
	restart(g.A, g.B)
	g.A.Await(isRedundant)
	g.writes(g.A, "B", diskBlocks)
	succeeds(t, g.A, "backup", "db", "--to", "nas")
	g.writes(g.A, "C", diskBlocks)
	return g, []string{"restore", "db", filesIn(t, nas, "*.tar")[0], "--from", "nas", "--confirm", "db"}
}

// emptyDisksForCopies is what replacing the disk for copies does to some hosts.
func emptyDisksForCopies(t *testing.T, reboot bool, hosts ...*daemontest.Member) {
	for _, m := range hosts {
		if reboot {
			m.PowerOff()
		}
	}
	for _, m := range hosts {
		entries, err := os.ReadDir(m.Copies(""))
		require.NoError(t, err)
		for _, e := range entries {
			require.NoError(t, os.RemoveAll(m.Copies(e.Name())))
		}
		if reboot {
			m.PowerOn()
		}
	}
	time.Sleep(30 * time.Second)
}

// requireRedundantBackup demands that db has the data of its backup, also on its other host.
func (g *diskGuest) requireRedundantBackup() {
	g.W.Await(isRedundant)
	first, second := g.A, g.B
	if find(g.W.Status(), "db").RunsOn == "b" {
		first, second = g.B, g.A
	}
	require.Empty(g.t, g.W.Status().ToDo)
	require.Equal(g.t, blocks{"B": diskBlocks}, g.reads(first))
	first.PowerOff()
	second.Await(func(s *v1.StatusResponse) bool {
		return find(s, "db").State == v1.VM_ONE_COPY && find(s, "db").RunsOn == second.Name()
	})
	require.Equal(g.t, blocks{"B": diskBlocks}, g.reads(second))
}

func TestRestoreOntoEmptyDisks(t *testing.T) {
	t.Parallel()
	for _, state := range []string{"running", "off", "off without a reboot"} {
		daemontest.RunVirtual(t, state, func(t *testing.T) {
			g, restore := guestWithStoredBackup(t)
			if state != "running" {
				succeeds(t, g.A, "stop", "db")
			}
			emptyDisksForCopies(t, state != "off without a reboot", g.A, g.B)
			require.Contains(t, agrees(t, g.A, exitRefused, restore...), "--discard-present")
			require.Contains(t, agrees(t, g.A, 0, append(restore, "--discard-present")...), "db is restored")
			g.requireRedundantBackup()
		})
	}
}

// a has the files that create made, and b those of a second copy.
func TestRestoreOfAFileOntoAnEmptyDisk(t *testing.T) {
	t.Parallel()
	for _, test := range []struct{ on, emptied string }{{"a", "a"}, {"a", "ab"}, {"b", "ab"}} {
		daemontest.RunVirtual(t, test.on+" without "+test.emptied, func(t *testing.T) {
			g, restore := guestWithStoredBackup(t)
			path := filepath.Join(g.A.Backups["nas"].Folder, restore[2])
			succeeds(t, g.A, "stop", "db")
			emptyDisksForCopies(t, true, []*daemontest.Member{g.A, g.B}[:len(test.emptied)]...)
			host := map[string]*daemontest.Member{"a": g.A, "b": g.B}[test.on]
			intact, err := os.ReadFile(path)
			require.NoError(t, err)
			spoil(t, path, 100)
			isRefused(t, host, "restore", "db", path, "--confirm", "db", "--discard-present")
			require.NoFileExists(t, g.image, "no blank copy could pass for the VM's data")

			require.NoError(t, os.WriteFile(path, intact, 0o600))
			succeeds(t, host, "restore", "db", path, "--confirm", "db", "--discard-present")
			g.requireRedundantBackup()
		})
	}
}

func TestRestoreEndsWithoutTheOtherCopy(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g, restore := guestWithStoredBackup(t)
		succeeds(t, g.A, "stop", "db")
		require.NoError(t, os.Remove(g.image))
		time.Sleep(10 * time.Second)
		out, said, code := holdfast(t, g.A.Socket, restore...)
		require.Zero(t, code, out+said)
		require.Regexp(t, "runs on b with only one copy: .*db on a", out)
		require.Equal(t, blocks{"B": diskBlocks}, g.reads(g.B))
	})
}

func TestRestoreMakesAMissingDiskAnew(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p, path := twoDiskGuest(t, "ha"), filepath.Join(t.TempDir(), "db.tar")
		succeeds(t, p.A, "backup", "db", path)
		overwrite(t, p.A, "B")
		succeeds(t, p.A, "stop", "db")
		require.NoError(t, os.Remove(p.B.Copies("db/data-xvdb")))
		time.Sleep(10 * time.Second)
		succeeds(t, p.B, "restore", "db", path, "--confirm", "db", "--discard-present")
		p.B.Await(isRedundant)
		requireVMHas(t, p.B, "db", wantedDisks(false))
	})
}
