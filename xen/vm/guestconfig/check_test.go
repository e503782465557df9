package guestconfig

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/xen/base/names"
	"holdfast/xen/hypervisor"
	"holdfast/xen/hypervisor/xlcfg"
)

const (
	guestUUID = "6e1a6e0c-9f9c-4a7b-8f2e-3b1c5d7e9f01"
	mac       = "00:16:3e:00:00:01"
)

func TestCheck(t *testing.T) {
	runs := hypervisor.Traits{UUID: guestUUID, MACs: []string{mac}, Memory: 1024 << 20}
	pv, small := runs, runs
	pv.Paravirtual, small.Memory = true, 512<<20
	const nic = "vif = [ 'bridge=xenbr0' ]\n"
	for _, c := range []struct {
		name, config string
		level        model.Level
		running      *hypervisor.Traits
		want         string // empty: it can be protected
	}{
		{"as it should be", "memory = 1024\n" + nic, model.LevelFT, &runs, ""},
		{"all said", "memory = 1024\nmaxmem = 1024\nuuid = '" + guestUUID + "'\nvif = ['mac=00:16:3E:00:00:01']\npci = []\n", model.LevelFT, &runs, ""},
		{"PV", nic, model.LevelFT, &pv, "is a PV guest"},
		{"PV at ha", nic, model.LevelHA, &pv, ""},
		{"PV, not running", "", model.LevelFT, nil, "is a PV guest"},
		{"old way to say HVM", "builder = 'hvm'\n", model.LevelFT, nil, ""},
		{"balloon", "memory = 1024\nmaxmem = 2048\n" + nic, model.LevelFT, &runs, "memory = 1024, maxmem = 2048"},
		{"balloon at restart", "memory = 1024\nmaxmem = 2048\n" + nic, model.LevelRestart, &runs, ""},
		{"ballooned", "memory = 1024\n" + nic, model.LevelFT, &small, ""},
		{"PCI device", "pci = [ '01:00.0' ]\n" + nic, model.LevelRestart, &runs, "(pci)"},
		{"PCI device at none", "pci = [ '01:00.0' ]\n" + nic, model.LevelNone, &runs, ""},
		{"USB device", "usbdev = [ 'hostbus=1,hostaddr=2' ]\n" + nic, model.LevelFT, &runs, "(usbdev)"},
		{"old way to say USB device", "usbdevice = [ 'tablet', 'host:1.2' ]\n" + nic, model.LevelFT, &runs, "(usbdevice)"},
		{"reserved memory", "rdm = 'strategy=host,policy=relaxed'\n" + nic, model.LevelFT, &runs, "(rdm)"},
		{"another uuid", "uuid = '6e1a6e0c-0000-4a7b-8f2e-3b1c5d7e9f01'\n" + nic, model.LevelHA, &runs, "uuid is 6e1a6e0c-0000"},
		{"another MAC address", "vif = [ 'mac=00:16:3e:00:00:02' ]\n", model.LevelHA, &runs, "NIC 0 is 00:16:3e:00:00:02"},
		{"another number of cards", "", model.LevelHA, &runs, "the number of NICs (vif) is 0"},
	} {
		t.Run(c.name, func(t *testing.T) {
			g, err := XL(nil).Parse(hypervisor.Definition{Name: "db", Config: "name = 'db'\nmemory = 1024\n" + c.config})
			require.NoError(t, err)
			g.Running = c.running
			if err = g.Check(c.level); c.want == "" {
				require.NoError(t, err)
			} else {
				require.ErrorContains(t, err, c.want)
			}
		})
	}
}

func TestViridianTimeIsRefusedAtFT(t *testing.T) {
	const (
		defaults = `viridian = [ "defaults", "!time_ref_count" ]`
		all      = `viridian = [ "all", "!time_ref_count", "!reference_tsc", "!stimer", "!synic" ]`
	)
	parse := func(setting string) *Spec {
		g, err := XL(nil).Parse(hypervisor.Definition{Name: "db", Config: "name = 'db'\ntype = 'hvm'\n" + setting})
		require.NoError(t, err)
		return g
	}
	for setting, instead := range map[string]string{
		`viridian = 0`:                               "",
		`viridian = ["base", "apic_assist"]`:         "",
		`viridian = ["!time_ref_count", "defaults"]`: "",
		`viridian = 1`:                               defaults,
		`viridian = "1"`:                             defaults,
		`viridian = ["defaults", "!time_ref_count", "reference_tsc"]`: defaults,
		`viridian = ["defaults", "STimer"]`:                           defaults,
		`viridian = ["synic", "defaults"]`:                            defaults,
		`viridian = ["all"]`:                                          all,
		`viridian = ["all", "!synic"]`:                                all,
		`viridian = ["all", "!stimer", "!synic"]`:                     all,
		`viridian = ["base", "time_ref_count"]`:                       `viridian = [ "base" ]`,
		`viridian = ["stimer"]`:                                       `viridian = 0`,
	} {
		g := parse(setting)
		require.NoError(t, g.Check(model.LevelHA))
		require.NoError(t, g.CheckAgain(model.LevelFT))
		if instead != "" {
			require.ErrorContains(t, g.Check(model.LevelFT), instead)
			g = parse(instead)
		}
		require.NoError(t, g.Check(model.LevelFT), setting)
	}

	none, counter, timers := parse(defaults).Viridian, parse("viridian = 1").Viridian, parse(`viridian = ["all"]`).Viridian
	require.True(t, counter.Tolerates(counter) && timers.Tolerates(timers) && timers.Tolerates(counter))
	require.False(t, none.Tolerates(counter) || counter.Tolerates(timers))
}

func TestCheckName(t *testing.T) {
	for _, name := range []string{"db", "my db", "größer", "a.b-c_d", strings.Repeat("x", names.MaxVMBytes)} {
		require.NoError(t, checkName(name))
	}
	for _, name := range []string{"a/b", ".", "..", ".hidden", "-h", "a\nb", strings.Repeat("x", names.MaxVMBytes+1)} {
		require.Error(t, checkName(name), name)
	}
}

// TestComplete: a copy is the same machine, whatever the file left to chance.
func TestComplete(t *testing.T) {
	config := "name = 'db'\nvif = [ 'bridge=xenbr0', 'mac=00:16:3e:00:00:07,bridge=b', '' ]"
	g, err := XL(nil).Parse(hypervisor.Definition{Name: "db", Config: config})
	require.NoError(t, err)
	g.Running = &hypervisor.Traits{UUID: guestUUID, MACs: []string{mac, "00:16:3e:00:00:07", "00:16:3e:00:00:09"}}
	whole := XL(nil).Complete(g)
	c, err := xlcfg.Parse(whole.Config)
	require.NoError(t, err)
	require.Equal(t, guestUUID, c.Text("uuid"))
	require.Equal(t, []string{"mac=" + mac + ",bridge=xenbr0", "mac=00:16:3e:00:00:07,bridge=b", "mac=00:16:3e:00:00:09"}, c["vif"])

	g, err = XL(nil).Parse(whole)
	require.NoError(t, err)
	require.Equal(t, whole, XL(nil).Complete(g), "nothing is added twice")

	g, err = XL(nil).Parse(hypervisor.Definition{Name: "db", Config: config}) // it is to be booted
	require.NoError(t, err)
	c, err = xlcfg.Parse(XL(nil).Complete(g).Config)
	require.NoError(t, err)
	require.Len(t, c.Text("uuid"), len(guestUUID))
	for _, nic := range c["vif"] {
		address, said := xlcfg.Option(nic, "mac")
		require.True(t, said)
		require.Len(t, address, len(mac))
	}
}

func TestParseNewChecksTheName(t *testing.T) {
	for config, want := range map[string]string{
		"memory = 512": "name = ",
		"name = 'web'": "web",
		"name = 'db":   "line 1",
	} {
		_, err := ParseNew(XL(nil), "db", config)
		require.ErrorContains(t, err, want)
	}
}
