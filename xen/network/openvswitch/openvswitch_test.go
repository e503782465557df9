package openvswitch_test

import (
	"encoding/hex"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/network/openvswitch"
	"holdfast/xen/testbed/ovstest"
)

func read(h *ovstest.Host) (c *openvswitch.Config) {
	h.Do(func() (err error) {
		c, err = openvswitch.Read()
		return err
	})
	return c
}

func TestConfiguration(t *testing.T) {
	h := ovstest.Start(t, "hf-ovs-config")
	h.AddBridge("sw0")
	h.Sh(`ovs-vsctl --no-wait add-br sw1 -- add-br xapi1 sw0 30 \
-- add-bond sw0 bond0 eth0 eth1 trunks=30,40 -- add-port sw0 eth2 tag=50 -- add-port sw0 eth3 tag=60 trunks=61 vlan_mode=native-untagged \
-- add-port xapi1 vif1.0 -- add-port sw1 vif2.0 trunks=41,40 -- add-port sw1 vif3.0 tag=0 vlan_mode=access \
-- add-port sw0 to1 tag=70 -- set Interface to1 type=patch options:peer=to0 -- add-port sw1 to0 -- set Interface to0 type=patch options:peer=to1`)
	c := read(h)

	for text, want := range map[string]string{
		"sw0": "sw0", "sw0.030": "sw0.30", "sw0.0": "sw0.0", "sw1:41:40:41": "sw1:40:41", "sw0.5:6": "sw0.5:6", "xapi1": "sw0.30", "xapi1.40": "sw0.40",
		"sw2": "", "eth2": "", "sw0.4096": "", "sw0:99999999999999999999": "", "sw0.": "", "sw0:1.2": "", "": "",
	} {
		n, found := c.Network(text)
		if require.Equal(t, want != "", found, text); found {
			require.Equal(t, want, n.String())
		}
	}
	for device, want := range map[string]string{"vif1.0": "sw0.30", "vif2.0": "sw1:40:41", "vif3.0": "sw1.0"} {
		n, _ := c.NetworkOf(device)
		require.Equal(t, want, n.String())
		require.Empty(t, c.SpecialMode(device))
	}
	require.Equal(t, "native-untagged", c.SpecialMode("eth3"))

	for vlan, want := range map[int][]string{
		30: {"eth0", "eth1", "vif1.0"}, 40: {"eth0", "eth1"}, 50: {"eth2"}, 60: {"eth3"}, 61: {"eth3"}, 70: {"vif2.0", "vif3.0"}, 80: nil,
		openvswitch.NoTag: {"eth0", "eth1", "eth2", "eth3", "vif1.0", "vif2.0", "vif3.0"},
	} {
		require.ElementsMatch(t, want, c.Devices("sw0", vlan), "VLAN %d", vlan)
	}

	require.Contains(t, c.Unsafe("sw0"), "userspace datapath")
	require.Empty(t, c.Unsafe("sw1"))
	h.Sh("ovs-vsctl --no-wait set Open_vSwitch . other_config:hw-offload=true")
	require.Contains(t, read(h).Unsafe("sw1"), "hw-offload")
}

func TestHostWithoutASwitch(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	c, err := openvswitch.Read()
	require.NoError(t, err)
	_, found := c.Network("sw0")
	require.False(t, found)
	require.NoError(t, openvswitch.Forget("hfx1"))
}

func TestSwitchThatDoesNotAnswer(t *testing.T) {
	ovstest.Start(t, "hf-ovs-mute")
	t.Setenv("OVS_RUNDIR", t.TempDir())
	_, err := openvswitch.Read()
	require.ErrorContains(t, err, "database connection failed")
}

// An announcement is learnt on the guest's port and in its VLAN, although a twin's NIC has no carrier yet.
func TestInjectedFrameIsLearnt(t *testing.T) {
	h := ovstest.Start(t, "hf-ovs-inject")
	h.AddBridge("sw0")
	h.Sh(`ip link add vif7.0 type veth peer name guest; ip link set vif7.0 up
ovs-vsctl add-port sw0 vif7.0 tag=30 -- set Interface vif7.0 ofport_request=7`)
	frame, err := hex.DecodeString("ffffffffffff" + "00163e000001" + "8035")
	require.NoError(t, err)
	c := read(h)
	h.Do(func() error { return c.Inject("vif7.0", append(frame, make([]byte, 46)...)) })
	require.Regexp(t, `7 +30 +00:16:3e:00:00:01`, h.Sh("ovs-appctl fdb/show sw0"))
}
