package scenarios

import (
	"slices"
	"time"

	"holdfast/faults"
	"holdfast/scenarios/script"
	"holdfast/sim"
)

// Budgets of the phases after the faults. What the links need to copy the memory of guests comes on top of the first two.
const (
	setupBudget    = 30 * time.Second
	convergeBudget = 60 * time.Second
	settleBudget   = 20 * time.Second
	slice          = 20 * time.Millisecond // of simulated time between looks at the context and at convergence
)

// convergeLimit returns how long the pool may take to recover after the faults (R9). A planned move gives even a hung guest all of its
// shutdown time (R13), so recovery may begin that much later.
func convergeLimit(s *script.Script) time.Duration {
	limit := convergeBudget + copying(s)
	for _, vm := range s.VMs {
		hangs := func(a script.Action) bool { return a.Fault.Kind == faults.HangVM && a.Fault.VM == vm.Name }
		if vm.Moves != 0 && slices.ContainsFunc(s.Actions, hangs) {
			return limit + sim.DefaultTiming().Engine.ShutdownAfter
		}
	}
	return limit
}

// gigabit is what a link carries, in KiB/s, if the script does not say.
const gigabit = 120_000

// copying returns how much longer redundancy may take because the guests' memory has to get to the other host. That is
// twice what one link needs for it, because guests change it meanwhile.
func copying(s *script.Script) time.Duration {
	rate := gigabit
	if s.Bandwidth != 0 {
		rate = s.Bandwidth
	}
	sum := 0
	for i := range s.VMs {
		if vm := &s.VMs[i]; vm.Level == script.LevelFT || vm.Moves == faults.MoveLive || raised(s, vm) {
			sum += vm.Memory << 10
		}
	}
	return 2 * time.Duration(sum) * time.Second / time.Duration(rate)
}

// raised reports whether an action gives the VM the level ft.
func raised(s *script.Script, vm *script.VM) bool {
	for i := range s.Actions {
		if f := &s.Actions[i].Fault; f.Kind == faults.SetLevel && f.VM == vm.Name && f.Level == faults.LevelFT {
			return true
		}
	}
	return false
}
