package openvswitch

import "testing"

func FuzzParse(f *testing.F) {
	f.Add(`{"data":[[["uuid","i"],"to0","patch",["map",[["peer","to0"]]],["set",[]],["map",[]]]]}
{"data":[[["uuid","p"],30,["set",[1,2]],"trunk",true,["uuid","i"],["set",[]],["set",[]],["set",[]]]]}
{"data":[["sw0","",["set",[["uuid","p"]]]]]}
{"data":[[["map",[["hw-offload","true"]]]]]}`, "to0.5:6")
	f.Fuzz(func(t *testing.T, tables, bridge string) {
		c, err := parse([]byte(tables))
		if err != nil {
			return
		}
		n, found := c.Network(bridge)
		if found && len(n.VLANs()) == 0 {
			t.Errorf("%q has no VLANs to check", bridge)
		}
		c.Devices(n.Bridge, NoTag) // it ends, whatever the patches are
		c.Exits(n.Bridge, 1)
	})
}
