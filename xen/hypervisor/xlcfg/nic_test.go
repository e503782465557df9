package xlcfg

import (
	"testing"

	"github.com/stretchr/testify/require"
)

var nicSpecs = map[string]NIC{
	"":                                     {},
	"bridge=a, bridge=b,,model=e1000":      {Bridge: "b"},
	"bridge = a":                           {},
	"mac=0:16:3E:a:b:c":                    {MAC: "00:16:3e:0a:0b:0c"},
	"mac=00-16-3e-0a-0b-0c":                {MAC: "00:16:3e:0a:0b:0c"},
	"mac=00:16:3e:XX:XX:XX":                {MAC: "00:16:3e:00:00:00"},
	"mac=00:00:00:00:00:00":                {},
	"mac=,bridge=a":                        {Bridge: "a"},
	"vifname=web0,vlan=10p/20,devid=3":     {ID: 3, Name: "web0", VLAN: "10p/20"},
	"script=vif-route,backend=net,unknown": {Script: "vif-route", Backend: "net"},
}

func TestNICs(t *testing.T) {
	for spec, want := range nicSpecs {
		require.Equal(t, []NIC{want}, Config{"vif": {spec}}.NICs(), spec)
	}
	require.Equal(t, []NIC{{ID: 0}, {ID: 1}}, Config{"vif": {"", ""}}.NICs())
}

func TestNICDefaults(t *testing.T) {
	require.Equal(t, NIC{Bridge: "xenbr0", Script: "vif-bridge"}, NIC{}.WithDefaults(nil))
	host := Config{"defaultbridge": {"old"}, "vifscript": {"vif-nat"}, "vif.default.script": {"vif-route"}, "vif.default.backend": {"net"}}
	require.Equal(t, NIC{Bridge: "old", Script: "vif-route", Backend: "net"}, NIC{}.WithDefaults(host))
	own := NIC{Bridge: "lan", Script: "vif-bridge", Backend: "0"}
	require.Equal(t, own, own.WithDefaults(host))
}

// FuzzNIC: setting the MAC address changes that and nothing else.
func FuzzNIC(f *testing.F) {
	for spec := range nicSpecs {
		f.Add(spec)
	}
	f.Fuzz(func(t *testing.T, spec string) {
		want := Config{"vif": {spec}}.NICs()
		want[0].MAC = "00:16:3e:00:00:01"
		require.Equal(t, want, Config{"vif": {SetOption(spec, "mac", want[0].MAC)}}.NICs())
	})
}

func TestBPDUsPassOnlyOnRequest(t *testing.T) {
	for text, passes := range map[string]bool{"": false, "holdfast_pass_bpdus = 0": false, "holdfast_pass_bpdus = 1": true} {
		c, err := Parse(text)
		require.NoError(t, err)
		require.Equal(t, passes, c.PassesBPDUs(), text)
	}
}
