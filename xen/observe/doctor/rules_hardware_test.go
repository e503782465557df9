package doctor

import "testing"

func TestRulesForTheGrantTable(t *testing.T) {
	xen := func(version string) func(plant) {
		return func(p plant) { p.vms[0].grantFrames, p.a.machine.Xen, p.b.machine.Xen = 128, version, version }
	}
	testRules(t, []ruleCase{
		{"too small", xen("4.20.4"), "ADVICE virtual-hardware db", "holdfast config db --from FILE --restart"},
		{"Xen would refuse a larger one", xen("4.17.5"), "", ""},
	})
}
