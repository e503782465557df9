package campaign

import (
	"cmp"
	"fmt"
	"time"
)

// hasRot reports whether the plan of a seed is about latent damage and finite space.
func hasRot(seed uint64) bool { return seed > fixedSeeds && seed%5 == 1 }

// rotPools mostly have a spare host, so that copies can move.
var rotPools = []string{"a b w:witness", "a b c", "a b c", "a b c w:witness", "a b c:remote w:witness", "a b d c:remote w:witness"}

// rotEpisodes are those of such a plan. No operator in it gives up a copy that may have the last intact block.
var rotEpisodes = []func(*author){
	rotInHomes, rotInHomes, rotBeforeMove, rotBeforeMove, rotInSnapshot, rotInSnapshot, rotWithRecoveryCopy, rotInNewData, runOutOfSpace,
}

// rotEpisodesPerPlan is small because each waits for a pool at rest.
const rotEpisodesPerPlan = 3

// rot damages another cold block on each of some hosts. what is copy or snapshot.
func (a *author) rot(what string, hosts ...string) {
	slot := a.IntN(coldSlots)
	a.add("heal")
	for _, host := range hosts {
		a.add("rot VM %s %s %d %s", host, what, slot, pick(a, "wrong", "wrong", "unreadable"))
		slot = (slot + 1 + a.IntN(coldSlots-1)) % coldSlots
	}
	a.maybeScrub(0.25)
}

func (a *author) someHomes() []string {
	return pick(a, []string{"VM.primary"}, []string{"VM.primary"}, []string{"VM.second"}, []string{"VM.primary", "VM.second"})
}

func (a *author) limitSpace(host string) {
	a.add("free-space %s %s", host, pick(a, "0K", "16K", "64K", "128K", "256K", "512K"))
}

// useDisks does something that reads a VM's disks, or makes it depend on one copy.
func useDisks(a *author) {
	pick(a, outage, outage, stopAndStart, migrate, reboot, grow, backUp, backUp, clone, takeSnapshots, revert, storeAndRestore, readColdData)(a)
}

func readColdData(a *author) { a.add("read VM\nwait 2s") }

func backUp(a *author) { a.run("any", "backup VM %s", pick(a, "VM.tar", "--to "+backupDestination)) }

func rotInHomes(a *author) {
	if a.chance(0.2) {
		a.run("any", "stop VM")
	}
	a.rot("copy", a.someHomes()...)
	useDisks(a)
}

func rotNearPowerCut(a *author) {
	a.add("heal\nrot-and-cut VM %s %s", pick(a, "VM.primary", "VM.primary", "VM.second"), pick(a, "together", "together", "late"))
	if a.chance(0.3) {
		useDisks(a)
	}
}

func rotBeforeMove(a *author) {
	a.rot("copy", a.someHomes()...)
	replaceSecondCopy(a)
}

// replaceSecondCopy takes one of the routes by which a copy moves. The new copy may stay incomplete for a while.
func replaceSecondCopy(a *author) {
	if len(a.hosts) < 3 {
		useDisks(a)
		return
	}
	stalls := a.chance(0.4)
	if stalls {
		a.limitSpace("VM.spare")
	}
	switch a.IntN(6) {
	case 0:
		a.powerOff("VM.second")
		a.add("wait 25s")
	case 1:
		a.run("any", "leave VM.second")
	default:
		a.run("any", "move-copy VM --from VM.second --to VM.spare")
	}
	if stalls {
		a.add("rot VM VM.replaced copy %d unreadable", a.IntN(coldSlots))
		if a.chance(0.4) {
			a.powerOff("VM.primary")
			a.add("wait 4s")
			a.run("any", "force-start VM --on VM.replaced --confirm VM")
		}
	}
	a.wait(2*time.Second, 8*time.Second)
}

func rotInSnapshot(a *author) {
	a.add("any$ snapshot take VM %s", a.newSnapshot())
	a.rot("snapshot", a.someHomes()...)
	if a.chance(0.5) {
		pick(a, replaceSecondCopy, replaceSecondCopy, outage, migrate)(a)
	}
	if a.chance(0.5) {
		a.revertTo("VM.snapshot")
		return
	}
	name := a.newName()
	a.runBusy(takeTime, "clone VM %s --snapshot VM.snapshot%s", name, a.newVMFlags())
	a.keepOrDelete(name)
}

// rotWithRecoveryCopy damages that copy, or leaves it as the only one with a block.
func rotWithRecoveryCopy(a *author) {
	if a.remote == "" && len(a.hosts) < 3 {
		rotInHomes(a)
		return
	}
	if a.chance(0.3) {
		a.rot("copy", "VM.primary")
	}
	a.add("any$ recovery add VM --on %s", cmp.Or(a.remote, "VM.spare"))
	if a.chance(0.5) {
		a.rot("copy", "VM.recovery")
	} else {
		damage := fmt.Sprint(a.IntN(coldSlots), pick(a, " wrong", " unreadable"))
		a.add("heal\nrot VM VM.primary copy %s\nrot VM VM.second copy %[1]s", damage)
	}
	if a.chance(0.25) {
		a.run("any", "recovery add VM --on VM.spare") // that moves it
	}
	if a.remote == "" || a.chance(0.6) {
		useDisks(a)
		return
	}
	a.add("lose-site %s\nwait 4s\n%[1]s$ declare-dead VM.primary --confirm VM.primary", a.remote)
	a.add("%s$ recovery start VM --confirm VM\nwait 2s\nheal\nwait 5s", a.remote)
	a.run("any", "fail-back VM --when-ready")
}

// rotInNewData damages data that has come from a restore, a revert, a clone or an import.
func rotInNewData(a *author) {
	switch a.IntN(5) {
	case 0:
		backUpAndRestore(a)
	case 1:
		a.revertTo(a.someSnapshot())
	case 2:
		importVM(a)
	default:
		name := a.newName()
		if a.chance(0.5) {
			a.add("any$ clone VM %s --connected", name)
		} else {
			a.add("any$ backup VM --to %s\nany$ restore %s VM.backup --from %[1]s --confirm %[2]s --connected", backupDestination, name)
		}
		a.vm, a.vms = name, append(a.vms, name)
	}
	pick(a, rotInHomes, rotBeforeMove)(a)
}

func runOutOfSpace(a *author) {
	a.limitSpace(pick(a, "VM.primary", "VM.primary", "VM.second"))
	pick(a, takeSnapshots, revert, revert, clone, storeAndRestore, backUpAndRestore, grow, migrate)(a)
}
