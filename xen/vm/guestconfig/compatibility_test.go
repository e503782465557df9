package guestconfig

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/hypervisor"
)

// What "xl info" says of some processors as hw_caps.
const (
	skylake  = "bfebfbff:77faf3ff:2c100800:00000121:0000000f:009c6fbf:00000000:00000100"
	older    = "bfebfbff:77faf3ff:2c100800:00000121:00000001:000007ab:00000000:00000100"
	avx512   = "bfebfbff:77faf3ff:2c100800:00000121:0000000f:d19f6fbf:00000000:00000100"
	zen      = "178bf3ff:f6d8320b:2e500800:244033ff:0000000f:209c01a9:00000000:00000500"
	emulated = "0781abfd:82d82209:20100800:00000065:00000000:00000000:00000000:00000000"
)

func TestProcessors(t *testing.T) {
	for _, c := range []struct{ name, one, other, config, want string }{
		{"the same", skylake, skylake, "", ""},
		{"not known", "", skylake, "", ""},
		{"not a number", "-", skylake, "", ""},
		{"newer", avx512, skylake, "", `the processors of a and b differ in avx512f, avx512dq, clwb, avx512cd, avx512bw and avx512vl, so a failover could reboot db`},
		{"older", skylake, avx512, "", `cpuid = "host,avx512f=0,avx512dq=0,clwb=0,avx512cd=0,avx512bw=0,avx512vl=0"`},
		{"hidden", avx512, skylake, `cpuid = "host, avx512f=0,avx512dq=0,clwb=0,avx512cd=0,avx512bw=0,avx512vl=0"`, ""},
		{"hidden but for one", avx512, skylake, `cpuid = "host,avx512f=0,avx512dq=0,clwb=0,avx512bw=0,avx512vl=0"`, "differ in avx512cd, so"},
		{"other registers", skylake, older, "", "are incompatible"},
		{"another maker", skylake, zen, "", "are incompatible"},
		{"what no guest sees", emulated, "0781abfd:82d82209:20100800:00000065:00000000:00000000:00000000:00000100", "", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			g, err := XL(nil).Parse(hypervisor.Definition{Name: "db", Config: "name = 'db'\n" + c.config})
			require.NoError(t, err)
			err = g.CheckResume(Host{"a", hypervisor.Release{Processor: c.one}}, Host{"b", hypervisor.Release{Processor: c.other}})
			if c.want == "" {
				require.NoError(t, err)
			} else {
				require.ErrorContains(t, err, c.want)
			}
		})
	}
}

func TestProcessorsAsGuestsSeeThem(t *testing.T) {
	const (
		oldMicrocode = skylake + ":00001000:00000000"
		newMicrocode = skylake + ":00001000:04000400"
	)
	host := func(features string, mhz int) hypervisor.Release {
		return hypervisor.Release{Processor: skylake, Features: features, MHz: mhz}
	}
	for _, c := range []struct {
		name         string
		one, other   hypervisor.Release
		config, want string
	}{
		{"other microcode", host(newMicrocode, 0), host(oldMicrocode, 0), "", `cpuid = "host,md-clear=0,ibrsb=0"`},
		{"hidden", host(newMicrocode, 0), host(oldMicrocode, 0), `cpuid = "host,md-clear=0,ibrsb=0"`, ""},
		{"an earlier version", host(newMicrocode, 2100), host("", 0), `tsc_mode = "native"`, ""},
		{"Xen keeps the rate", host("", 2100), host("", 3000), "", ""},
		{"native TSC", host("", 2100), host("", 3000), `tsc_mode = "native"`, "run at 2100 and 3000 MHz"},
		{"native TSC, calibrated", host("", 2099), host("", 2100), `tsc_mode = "native"`, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			g, err := XL(nil).Parse(hypervisor.Definition{Name: "db", Config: "name = 'db'\n" + c.config})
			require.NoError(t, err)
			if err = g.CheckProcessors(Host{"a", c.one}, Host{"b", c.other}); c.want == "" {
				require.NoError(t, err)
			} else {
				require.ErrorContains(t, err, c.want)
			}
		})
	}
}
