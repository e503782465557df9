package operate

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/convert/exporttest"
	"holdfast/xen/testbed/daemontest"
)

// These tests are about what operators type: sizes, times, levels, names and edits of a configuration.

func creation(name string) []string {
	return []string{"create", name, "--disk", "2M", "--memory", "64M"}
}

func TestAllCommandsTakeTheSameSpellings(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g, xva := createdGuest(t, "auto-restart"), saveXVA(t, exporttest.XVA(make([]byte, 1<<20))...)
		for _, size := range []string{"512", "512m", "0.5G", "0.5GB", "0.5 GiB"} {
			succeeds(t, g.A, "create", "web", "--disk", "1.5MiB", "--memory", size, "--dry-run")
			succeeds(t, g.A, "place", "web", "auto-restart", "--memory", size)
			require.Contains(t, succeeds(t, g.A, "import", xva, "--memory", size, "--level", "auto-restart", "--dry-run"), "memory = 512\n")
			require.Contains(t, succeeds(t, g.A, "config", "db", "memory="+size, "--dry-run"), "to 512 MiB")
		}
		for _, size := range []string{"1536", "1536m", "1.5G", "1.5GB", "1.5 GiB"} {
			require.Contains(t, succeeds(t, g.A, "set", "a", "memory="+size, "--dry-run"), "1536MiB")
		}
		require.Contains(t, agrees(t, g.A, exitUsage, "place", "web", "ha", "--memory", "4X"), "use a size such as")
		require.Contains(t, succeeds(t, g.A, "protect", "db", "auto-restart", "--within", "1d"), "level restart")

		succeeds(t, g.A, "set", "db", "backup-every=7d")
		require.Equal(t, "168h", g.A.Status().Policies.Vms["db"].Values["backup-every"])
		succeeds(t, g.A, "events", "--since", "2d")
		succeeds(t, g.A, "alert", "mute", "db", "--for", "2d")
		require.WithinDuration(t, time.Now().Add(48*time.Hour), g.A.Status().Mutes[0].Until.AsTime(), time.Minute)
	})
}

func TestHelpShowsNoZeroDefaults(t *testing.T) {
	for _, cmd := range Commands(Terminal{}) {
		require.NotContains(t, cmd.Flags().FlagUsages(), "(default 0")
	}
}

func TestOneRuleForNewNames(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g, xva := createdGuest(t, "ha"), saveXVA(t, exporttest.XVA(make([]byte, 1<<20))...)
		backup := filepath.Join(t.TempDir(), "db.tar")
		succeeds(t, g.A, "backup", "db", backup)
		succeeds(t, g.A, "set", "db", "group=clinic")
		for name, want := range map[string]string{"clinic": "has a group named", "Domain-0": "own domain", "Mail Server": "not a valid name"} {
			require.Contains(t, agrees(t, g.A, exitRefused, creation(name)...), want)
			require.Contains(t, agrees(t, g.A, exitRefused, "import", xva, "--name", name), want)
			require.Contains(t, agrees(t, g.A, exitRefused, "restore", name, backup, "--confirm", name), want)
		}
		for _, name := range []string{"clinic", "Domain-0"} {
			config := g.A.WriteConfig(name, "name = '"+name+"'; memory = 1")
			require.Contains(t, agrees(t, g.A, exitRefused, "protect", name, "ha", "--from", config, "--boot"), "already in use")
		}
		require.Contains(t, isRefused(t, g.A, "invite", "host", "clinic"), "has a group named clinic")
		succeeds(t, g.A, creation("Zürich_2")...)
	})
}

func TestExistingNamesKeepWorking(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		const name = "Mail Server"
		p, image, backup := daemontest.Start(t), filepath.Join(t.TempDir(), "disk"), filepath.Join(t.TempDir(), "mail.tar")
		require.NoError(t, os.WriteFile(image, make([]byte, 1<<20), 0o600))
		succeeds(t, p.A, "protect", name, "ha", "--from", configWithDisk(t, name, image), "--boot", "--when-ready")
		succeeds(t, p.A, "backup", name, backup)
		succeeds(t, p.A, "stop", name)
		succeeds(t, p.A, "delete", name, "--confirm", name)
		succeeds(t, p.A, "restore", name, backup, "--confirm", name)
		require.False(t, listsToDo("NAME_UNUSABLE")(p.A.Status()))

		succeeds(t, p.A, "config", name, "--add-nic", "bridge=ovsbr0,script=vif-openvswitch")
		succeeds(t, p.A, "stop", name)
		succeeds(t, p.A, "start", name)
		p.W.Await(listsToDo("NAME_UNUSABLE"))
	})
}

func listsToDo(code string) func(*v1.StatusResponse) bool {
	return func(s *v1.StatusResponse) bool {
		return slices.ContainsFunc(s.ToDoItems, func(item *v1.ToDo) bool { return item.Code == code })
	}
}

func TestNewVMNamesWhatItInherits(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := createdGuest(t, "ha")
		succeeds(t, g.A, "set", "db", "backup-to=off")
		for _, removal := range []string{"delete", "forget"} {
			succeeds(t, g.A, "alert", "mute", "db", "--for", "100h")
			succeeds(t, g.A, "stop", "db")
			succeeds(t, g.A, removal, "db", "--confirm", "db")
			require.Empty(t, g.A.Status().Mutes)
			for _, flag := range []string{"--dry-run", "--when-ready"} {
				require.Contains(t, agrees(t, g.A, 0, append(creation("db"), flag)...), "db inherits what the policies have for its name: backup-to=off.")
			}
		}
	})
}

func TestConfigPrintsEachSettingOnce(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g, backup := createdGuest(t, "ha"), filepath.Join(t.TempDir(), "db.tar")
		succeeds(t, g.A, "backup", "db", backup)
		succeeds(t, g.A, "restore", "copy", backup, "--confirm", "copy")
		asReleased := "name = 'old'\nmemory = 1\ndisk = [ ]\nvif = [ 'model=e1000' ]\nvif = [ 'mac=00:16:3e:00:00:01,model=e1000' ]\n"
		succeeds(t, g.A, "protect", "old", "ha", "--from", g.A.WriteConfig("old", asReleased), "--boot")
		edit := func(vm, config string) string {
			edited := strings.Replace(config, "model=e1000", "model=e1000,bridge=xenbr1,vlan=30", 1)
			return succeeds(t, g.A, "config", vm, "--from", g.A.WriteConfig("edited", edited))
		}
		require.Contains(t, edit("old", asReleased), "sets vif more than once")
		for _, vm := range []string{"db", "copy", "old"} {
			config := succeeds(t, g.W, "config", vm)
			for _, key := range []string{"name", "uuid", "vif", "disk"} {
				require.Equal(t, 1, strings.Count(config, key+" = "), config)
			}
			require.Contains(t, edit(vm, config), "on xenbr1 in VLAN 30")
		}
	})
}

func TestNICsGetWhatTheyAreGiven(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := createdGuest(t, "none")
		for nic, want := range map[string]string{
			"vlan=": "needs a number", "bridge=xenbr0,vlan": "needs a number", "vlan=5000": "1 to 4094",
			"bridge=ovsbr0.5000,script=vif-openvswitch": "not valid for Open vSwitch",
		} {
			require.Contains(t, agrees(t, g.A, exitRefused, "config", "db", "--add-nic", nic), want)
		}
		const mac, dotted = "00:16:3e:11:22:33", "0016.3e11.2233"
		require.Contains(t, succeeds(t, g.A, "config", "db", "--add-nic", "vlan=30,mac="+dotted), "add NIC 1 ("+mac)
		succeeds(t, g.A, "stop", "db")
		succeeds(t, g.A, "start", "db")

		edited := func(from, to string) string {
			return g.A.WriteConfig("edited", strings.Replace(succeeds(t, g.A, "config", "db"), from, to, 1))
		}
		require.Contains(t, isRefused(t, g.A, "config", "db", "--from", edited(mac, dotted)), "would be misread")
		require.Contains(t, succeeds(t, g.A, "config", "db", "--from", edited(",vlan=30", "")), "NIC 1 keeps vlan=30")
		require.Contains(t, succeeds(t, g.A, "config", "db", "--remove-nic", "1", "--add-nic", "mac="+mac),
			"put NIC 1 on the default bridge instead of the default bridge in VLAN 30")
	})
}

func TestInputsWithOneMeaningAreAccepted(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		g := createdGuest(t, "HA", "--os", "Windows", "--firmware", "BIOS")
		require.Equal(t, "ha", find(g.A.Status(), "db").Level)
		require.Contains(t, g.A.Host.Config("db"), "viridian")

		succeeds(t, g.A, "set", "db", "snapshot-expiry=2W")
		require.Contains(t, succeeds(t, g.A, "snapshot", "take", "db", "--dry-run"), "It expires after 14 d")
		require.Contains(t, succeeds(t, g.A, "snapshot", "take", "db", "--expire", "7D", "--dry-run"), "It expires after 7 d")
		taken := succeeds(t, g.A, "snapshot", "take", "db", "Before update", "--expire", "never")
		require.Contains(t, taken, "the snapshot Before-update")
		require.NotContains(t, taken, "expires")
		succeeds(t, g.A, "clone", "db", "copy", "--snapshot", "Before update", "--dry-run")
		succeeds(t, g.A, "snapshot", "revert", "db", "Before update", "--dry-run")
		succeeds(t, g.A, "snapshot", "delete", "db", "Before update", "--confirm", "db")

		require.Contains(t, succeeds(t, g.A, "set", "db", "backup-every=weekly", "--dry-run"), "168h")
		require.Contains(t, succeeds(t, g.A, "config", "db", "--add-disk", "2M", "--dry-run"), "add disk xvdb")
		require.Contains(t, isRefused(t, g.A, "grow", "db", "xvdz", "+2M"), "no disk xvdz of db")
		succeeds(t, g.W, "grow", "db", "xvda", "+2M")
		require.EqualValues(t, 4<<20, find(g.A.Status(), "db").Disks[0].Bytes)
	})
}
