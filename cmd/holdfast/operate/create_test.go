package operate

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
	inmemory "holdfast/xen/testbed/memory"
)

var levels = []string{"restart", "ha", "ft", "none"}

func saveDisc(t *testing.T, name string) string {
	path := filepath.Join(t.TempDir(), name)
	require.NoError(t, os.WriteFile(path, inmemory.DiscImage(name), 0o600))
	return path
}

// createdGuest returns a pool with the guest db, which create has made on a.
func createdGuest(t *testing.T, level string, flags ...string) *diskGuest {
	g := &diskGuest{Pool: daemontest.Start(t), t: t}
	succeeds(t, g.A, append([]string{"create", "db", "--disk", "2M", "--memory", "64M", "--level", level, "--when-ready"}, flags...)...)
	files, err := filepath.Glob(g.A.Copies(".imported/db-*/xvda.raw"))
	require.NoError(t, err)
	g.image = files[0]
	return g
}

func isRedundant(s *v1.StatusResponse) bool { return find(s, "db").State == v1.VM_REDUNDANT }

func TestCreate(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g, disc := &diskGuest{Pool: daemontest.Start(t), t: t}, saveDisc(t, "my install.iso")
		args := []string{"create", "db", "--on", "a", "--iso", disc, "--disk", "2M", "--disk", "1M", "--memory", "64M", "--level", "ft", "--os", "windows"}
		require.Contains(t, succeeds(t, g.W, append(args, "--dry-run", "--when-ready")...), "Would create db on a at level ft, with its second copy on b")
		require.Empty(t, importedFiles(t, g.A))

		require.Contains(t, succeeds(t, g.W, args...), "db is redundant at level ft")
		require.Equal(t, []string{"folder", "xvda.raw", "xvdb.raw"}, importedFiles(t, g.A))
		require.Equal(t, blocks{"\x00": diskBlocks}, g.reads(g.A))
		for _, line := range []string{"target=" + disc, `"!time_ref_count"`, "vnc = 0", "uuid = ", "mac="} {
			require.Contains(t, g.B.Host.Config("db"), line, "of the twin")
		}
		require.Contains(t, agrees(t, g.B, exitRefused, "create", "db", "--disk", "2M", "--memory", "64M"), "already in use")

		g.writes(g.A, "B", diskBlocks)
		succeeds(t, g.W, "migrate", "db")
		require.Equal(t, blocks{"B": diskBlocks}, g.reads(g.B))
	})
}

func TestCreateRefuses(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p, folder := daemontest.Start(t), t.TempDir()
		secret := filepath.Join(folder, "secret.iso")
		require.NoError(t, os.WriteFile(secret, bytes.Repeat([]byte("key"), 1<<15), 0o600))
		for flags, want := range map[string]string{
			"../db":                           "not a valid name",
			"b":                               "already in use",
			"db --iso " + secret:              "is not an ISO image",
			"db --iso " + folder + "/no.iso":  "no.iso does not exist",
			"db --iso /etc/passwd":            "ends in .iso",
			"db --iso /x,file=/dev/sda,y.iso": "without commas",
			"db --os plan9":                   "linux, windows or windows-2025",
			"db --memory 1M":                  "at least 64 MiB",
			"db --vcpus 500":                  "at most 128 vCPUs",
			"db --disk 1M,1M,1M":              "from 1 to 3 disks",
			"db --bridge script=evil":         "not the name of a bridge",
			"db --on w":                       `no host "w"`,
			"db --second z":                   "no host z",
		} {
			args := append([]string{"create", "--disk", "2M", "--memory", "64M"}, strings.Fields(flags)...)
			require.Contains(t, agrees(t, p.A, exitRefused, args...), want)
		}
		require.Contains(t, agrees(t, p.A, exitUsage, "create", "db"), "--disk 20G")
		require.Empty(t, importedFiles(t, p.A))
	})
}

func TestChangeDisc(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g, disc := createdGuest(t, "ft", "--iso", saveDisc(t, "install.iso")), saveDisc(t, "drivers.iso")
		guest, twin := g.A.Host.Guest("db"), g.B.Host.Guest("db")
		succeeds(t, g.W, "config", "db", "vcpus=2")
		require.Contains(t, agrees(t, g.W, exitRefused, "disc", "db", disc+"x.iso"), "does not exist")
		require.Nil(t, guest.ChangedDisc())

		require.Contains(t, agrees(t, g.W, 0, "disc", "db", disc), "db has the disc "+disc)
		require.Equal(t, &disc, guest.ChangedDisc(), "when the command is done")
		g.B.Await(func(s *v1.StatusResponse) bool { return find(s, "db").GetDisc() == disc })
		synctest.Wait()
		require.Equal(t, &disc, twin.ChangedDisc())

		g.A.PowerOff()
		g.B.Await(func(s *v1.StatusResponse) bool {
			return find(s, "db").RunsOn == "b" && find(s, "db").State == v1.VM_ONE_COPY
		})
		require.Same(t, twin, g.B.Host.Guest("db"), "the change has not cost the twin")
		require.Contains(t, succeeds(t, g.W, "disc", "db", disc), "a is unreachable")
		succeeds(t, g.W, "reboot", "db")
		require.Contains(t, g.B.Host.Config("db"), "target="+disc)

		g.A.PowerOn()
		g.B.Await(isRedundant)
		succeeds(t, g.W, "disc", "db", "--eject")
		require.Equal(t, new(""), g.B.Host.Guest("db").ChangedDisc())
		succeeds(t, g.W, "stop", "db")
		require.Contains(t, succeeds(t, g.W, "start", "db"), "runs on b")
		require.Contains(t, g.B.Host.Config("db"), "vcpus = 2", "the pending change has outlasted those of the disc")
		require.NotContains(t, g.B.Host.Config("db"), ".iso")
	})
}

// a has not heard the witness since its daemon started. The definition and the pending change are still written together.
func TestChangeDiscWhileTheWitnessIsAway(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g, disc := createdGuest(t, "ha", "--iso", saveDisc(t, "install.iso")), saveDisc(t, "drivers.iso")
		succeeds(t, g.A, "config", "db", "vcpus=2")
		g.W.PowerOff()
		g.A.Stop()
		g.A.Start()
		time.Sleep(10 * time.Second)

		require.Contains(t, succeeds(t, g.A, "disc", "db", disc), "db has the disc "+disc)
		pending := succeeds(t, g.A, "config", "db", "--pending")
		require.Contains(t, pending, "vcpus = 2")
		require.Contains(t, pending, disc)
	})
}

func TestReboot(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := newDiskGuest(t, daemontest.Start(t), "ft")
		require.Contains(t, agrees(t, g.W, exitRefused, "disc", "db", "--eject"), "no CD drive")
		for range 4 { // more often than a VM may crash
			for _, args := range [][]string{{"reboot", "db"}, {"reboot", "db", "--hard"}} {
				before := g.A.Host.Guest("db")
				agrees(t, g.W, 0, args...)
				require.NotSame(t, before, g.A.Host.Guest("db"))
				g.serves(g.A, blocks{"A": diskBlocks})
			}
		}

		guest := g.A.Host.Guest("db")
		g.A.Host.Fail(inmemory.Ending, 1000)
		_, said, code := holdfast(t, g.W.Socket, "reboot", "db", "--within", "30s")
		require.Equal(t, exitUnfinished, code, said)
		time.Sleep(5 * time.Minute)
		awaitEvent(t, g.A, "has not booted again within five minutes")
		require.Same(t, guest, g.A.Host.Guest("db"), "a guest that does not react is not destroyed")
		g.A.Host.Fail(inmemory.Ending, 0)

		guest.RemoveDrivers()
		require.Contains(t, agrees(t, g.B, exitRefused, "reboot", "db"), "holdfast reboot db --hard")
		succeeds(t, g.A, "stop", "db")
		require.Contains(t, agrees(t, g.B, exitRefused, "reboot", "db", "--hard"), "db is switched off")
	})
}

// copiesOn returns the names in a host's folder for copies, apart from that of imports.
func copiesOn(t *testing.T, m *daemontest.Member) (names []string) {
	paths, err := filepath.Glob(m.Copies("[^.]*"))
	require.NoError(t, err)
	for _, path := range paths {
		names = append(names, filepath.Base(path))
	}
	return names
}

func TestDelete(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := createdGuest(t, "ha")
		g.writes(g.A, "B", diskBlocks)
		require.Contains(t, agrees(t, g.W, exitRefused, "delete", "db", "--confirm", "db"), "not switched off")
		succeeds(t, g.A, "stop", "db")
		g.B.PowerOff()
		awaitSilent(g.A, "b")
		require.Contains(t, agrees(t, g.A, exitRefused, "delete", "db", "--confirm", "db"), "b has a copy of db, and does not respond")
		g.B.PowerOn()
		g.W.Await(func(s *v1.StatusResponse) bool { return s.Redundant })
		for _, confirm := range []string{"", "web"} {
			_, said, code := holdfast(t, g.W.Socket, "delete", "db", "--confirm", confirm)
			require.Equal(t, exitUsage, code, said)
		}
		require.Equal(t, blocks{"B": diskBlocks}, g.holds(g.copyOn(g.A)))
		require.Equal(t, blocks{"B": diskBlocks}, g.holds(g.copyOn(g.B)))

		require.Equal(t, "db was deleted.\n", agrees(t, g.W, 0, "delete", "db", "--confirm", "db"))
		require.Empty(t, importedFiles(t, g.A))
		require.Empty(t, copiesOn(t, g.A))
		require.Empty(t, copiesOn(t, g.B))
		require.NotContains(t, succeeds(t, g.A, "events"), "not deleted")
	})
}

func TestDeleteKeepsWhatWasNotConfirmed(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := newDiskGuest(t, daemontest.Start(t), "ha")
		succeeds(t, g.A, "stop", "db")
		succeeds(t, g.A, "forget", "db", "--confirm", "db")
		succeeds(t, g.A, "protect", "db", "ha", "--from", g.config, "--boot", "--when-ready")
		g.writes(g.A, "B", diskBlocks)
		succeeds(t, g.A, "stop", "db")

		out := succeeds(t, g.A, "delete", "db", "--confirm", "db")
		require.Contains(t, out, "Not deleted: "+g.image+" on a and "+g.B.Copies("db.released")+" on b.")
		require.Equal(t, blocks{"B": diskBlocks}, g.holds(g.image), "its own device")
		require.Equal(t, []string{"db.released"}, copiesOn(t, g.B))
		require.Equal(t, blocks{"A": diskBlocks}, g.holds(g.B.Copies("db.released/data")), "the earlier VM of its name")
	})
}

func TestDeleteDoesNotNameTheDisksOfAnotherVM(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := createdGuest(t, "ha")
		succeeds(t, g.A, "stop", "db")
		succeeds(t, g.A, "forget", "db", "--confirm", "db")
		succeeds(t, g.A, "protect", "old", "ha", "--from", configWithDisk(t, "old", g.image), "--boot", "--when-ready")
		succeeds(t, g.A, "create", "db", "--on", "a", "--disk", "2M", "--memory", "64M", "--when-ready")
		succeeds(t, g.A, "stop", "db")
		require.NotContains(t, succeeds(t, g.A, "delete", "db", "--confirm", "db"), ".imported")
		require.FileExists(t, g.image)
	})
}

func TestDeleteTakesTheRecoveryCopy(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		s := newTwoSites(t)
		succeeds(t, s.A, "recovery", "add", "db", "--on", "c")
		succeeds(t, s.A, "stop", "db")
		require.Equal(t, []string{"db"}, copiesOn(t, s.C))
		succeeds(t, s.A, "delete", "db", "--confirm", "db")
		require.Empty(t, copiesOn(t, s.C))
	})
}

// The folder of a copy has the VM's name, and may have been there before the VM.
func TestDeleteKeepsOtherFilesInItsFolder(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		for _, m := range []*daemontest.Member{p.A, p.B} {
			require.NoError(t, os.MkdirAll(m.Copies("db"), 0o700))
			require.NoError(t, os.WriteFile(m.Copies("db/monday.tar"), []byte("a backup"), 0o600))
		}
		succeeds(t, p.A, "create", "db", "--disk", "2M,1M", "--memory", "64M", "--when-ready")
		succeeds(t, p.A, "stop", "db")
		out := succeeds(t, p.W, "delete", "db", "--confirm", "db")
		for _, m := range []*daemontest.Member{p.A, p.B} {
			require.Contains(t, out, m.Copies("db")+" on ")
			require.Equal(t, []string{"monday.tar"}, filesIn(t, m.Copies("db"), "*"))
		}
	})
}

func TestDeleteAtEveryLevelDuringABackup(t *testing.T) {
	t.Parallel()
	for _, level := range levels {
		daemontest.RunVirtual(t, level, func(t *testing.T) {
			g := createdGuest(t, level, "--os", "windows")
			g.writes(g.A, "B", diskBlocks)
			succeeds(t, g.W, "reboot", "db")
			succeeds(t, g.W, "stop", "db")
			b := startBackup(t, g.A, "-")
			<-b.begun
			defer b.finish()
			require.Equal(t, "db was deleted.\n", succeeds(t, g.W, "delete", "db", "--confirm", "db"))
			require.Empty(t, importedFiles(t, g.A))
			require.Empty(t, append(copiesOn(t, g.A), copiesOn(t, g.B)...))
		})
	}
}
