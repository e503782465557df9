package doctor

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTSCScalingIsReadFromXensLog(t *testing.T) {
	const (
		intel = "(XEN) VMX: Supported advanced features:\n(XEN)  - APIC TPR shadow\n"
		amd   = "(XEN) SVM: Supported advanced features:\n(XEN)  - Nested Page Tables (NPT)\n"
	)
	for log, want := range map[string]*bool{
		intel + "(XEN)  - TSC Scaling\n":     new(true),
		amd + "(XEN)  - TSC Rate MSR\n":      new(true),
		intel + "(XEN) TSC deadline timer\n": new(false),
		amd:                                  new(false),
		"(XEN) HVM d7 save: CPU\n":           nil,
		"":                                   nil,
	} {
		require.Equal(t, want, readTSCScaling(log), log)
	}
}

func TestRulesForTheTSC(t *testing.T) {
	hosts := func(scaling *bool, aMHz, bMHz int) func(plant) {
		return func(p plant) {
			p.a.machine.MHz, p.b.machine.MHz, p.b.facts.TSCScaling = aMHz, bMHz, scaling
			p.vms[0].defaultTSC, p.vms[1].defaultTSC = true, true // only db moves to b
		}
	}
	testRules(t, []ruleCase{
		{"scaling", hosts(new(true), 2100, 2400), "", ""},
		{"not known", hosts(nil, 2100, 2400), "", ""},
		{"same rate", hosts(new(false), 2099, 2100), "ADVICE clocks db", "holdfast config db --from FILE --restart"},
		{"other rate", hosts(new(false), 2095, 2100), "ADVICE clocks db", ""},
		{"unknown rate", hosts(new(false), 0, 0), "ADVICE clocks db", ""},
		{"tsc_mode is set", func(p plant) { p.b.facts.TSCScaling = new(false) }, "", ""},
	})
}
