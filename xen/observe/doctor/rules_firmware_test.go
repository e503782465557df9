package doctor

import "testing"

func TestRulesForUEFI(t *testing.T) {
	testRules(t, []ruleCase{
		{"one host", func(p plant) { p.b.machine.UEFI = false }, "ADVICE uefi b", ""},
		{"both hosts", func(p plant) { p.a.machine.UEFI, p.b.machine.UEFI = false, false }, "ADVICE uefi a and b", ""},
	})
}
