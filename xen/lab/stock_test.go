package lab

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/lab/agent"
	"holdfast/xen/lab/image"
	"holdfast/xen/lab/machine"
)

func TestStockConfigurationsThatCannotBe(t *testing.T) {
	for want, change := range map[string]func(*Config){
		`--xen 4.11: the versions are ["4.17" "4.20"]`: func(c *Config) { c.Stock.Xen = "4.11" },
		"--package /nowhere.deb is not a file":         func(c *Config) { c.Stock.Package = "/nowhere.deb" },
		"name it with --package":                       func(c *Config) { c.Daemon = "/" },
		"one kind of guest":                            func(c *Config) { c.Services = []string{"postgres"} },
		"stock machines need 2048":                     func(c *Config) { c.Disk = 1024 },
		"stock hosts run stock guests":                 func(c *Config) { c.Guest = &Guest{Name: "db", Kind: PVH, Memory: 128} },
		"no other hosts do":                            func(c *Config) { c.Stock = nil },
		"a stock guest is of type pvh":                 func(c *Config) { c.Guest.Kind = HVM },
	} {
		c, g := config(t), StockGuest("db")
		c.Stock, c.Guest = &Stock{}, &g
		require.NoError(t, c.Validate())
		change(&c)
		err := c.Validate()
		require.ErrorIs(t, err, ErrConfig, want)
		require.ErrorContains(t, err, want)
	}
}

// A stock guest uses nothing of the lab's: no kernel, and no hotplug script.
func TestStockGuestConfig(t *testing.T) {
	g := StockGuest("db")
	g.Number = 1
	require.Equal(t, `name = "db"
type = "pvh"
memory = 384
vcpus = 1
tsc_mode = "native"
kernel = "/usr/lib/grub-xen/grub-i386-xen_pvh.bin"
disk = [ "phy:/dev/vg0/db,xvda,w" ]
vif = [ "mac=00:16:3e:77:00:01,bridge=xenbr0" ]
`, g.Config())
}

// A saved state has its root file system mounted. It must meet exactly the disk that it was saved with, and never a later one.
func TestStockStateGoesWithItsDisk(t *testing.T) {
	write := func(path, text string) {
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o755))
		require.NoError(t, os.WriteFile(path, append([]byte(text), make([]byte, 4096-len(text))...), 0o644))
	}
	state := func(name, text string) *machine.State {
		s := &machine.State{Disks: t.TempDir()}
		for _, disk := range diskNames() {
			write(ownDisk(s.Disks, name, disk).Path, text)
		}
		return s
	}
	im := &image.Image{Dir: t.TempDir()}
	write(im.Root(), "installed")
	saved := &Prepared{Image: im, State: state(newHost, "host"), GuestState: state(newHost, "guest"), WitnessState: state(Witness, "witness")}
	for name, test := range map[string]struct {
		from   *Prepared
		states []*machine.State
		disks  []string
	}{
		"saved": {saved, []*machine.State{saved.GuestState, saved.State, saved.WitnessState}, []string{"guest", "host", "witness"}},
		"cold":  {&Prepared{Image: im}, make([]*machine.State, 3), []string{"installed", "installed", "installed"}},
	} {
		t.Run(name, func(t *testing.T) {
			l := &Lab{config: config(t), say: t.Logf}
			l.config.Stock, l.config.Witness = &Stock{}, true
			require.NoError(t, os.MkdirAll(l.config.Run, 0o700))
			require.NoError(t, os.MkdirAll(l.config.disks(), 0o700))
			network, err := l.newNetwork()
			require.NoError(t, err)
			defer network.Close()
			hosts, err := l.plug(test.from, network)
			require.NoError(t, err)
			defer stopHosts(hosts)
			require.Len(t, hosts, 3)
			for i, h := range hosts {
				require.Equal(t, test.states[i], h.first)
				require.Nil(t, h.config.State, "later starts boot")
				text, err := os.ReadFile(ownDisk(l.config.disks(), h.config.Name, agent.StateDisk).Path)
				require.NoError(t, err)
				require.Equal(t, test.disks[i], string(text[:len(test.disks[i])]))
			}
		})
	}
}
