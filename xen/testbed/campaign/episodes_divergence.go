package campaign

import (
	"slices"
	"time"
)

// hasDivergence reports whether the plan of a seed has a VM continue from an old copy, while a newer one is out of reach.
func hasDivergence(seed uint64) bool { return seed > fixedSeeds && seed%5 == 3 }

// divergenceEpisodesPerPlan is low, because each of them waits for several timeouts.
const divergenceEpisodesPerPlan = 3

// divergenceEpisodes returns the episodes of such a plan. The ordinary ones vary the histories that the others meet.
func (a *author) divergenceEpisodes() []func(*author) {
	kinds := []func(*author){restoreUnnoticed, restoreUnnoticed, restoreRecentImage, startBesideCutOffHost, outage, migrate, stopAndStart}
	if a.remote != "" {
		kinds = append(kinds, cutOffSite, cutOffSite, cutOffSite, cutOffSite, loseSite)
	}
	return kinds
}

// restoreUnnoticed has a host return from an image beside members that were off when it was taken. Only its partner knows better, and
// that returns last.
func restoreUnnoticed(a *author) {
	order := a.Perm(len(a.hosts))
	restored, partner := a.hosts[order[0]], a.hosts[order[1]]
	others := slices.DeleteFunc(slices.Clone(a.members), func(m string) bool { return m == restored || m == partner })
	a.add("heal\nsettle")
	for _, m := range others {
		a.powerOff(m)
	}
	a.add("save %s", restored)
	a.wait(time.Second, 15*time.Second)
	parts := pick(a, "all", "volumes", "volumes", "state")
	a.add("restore-unnoticed %s %s", restored, parts)
	for _, m := range others {
		a.add("power-on %s", m)
	}
	a.wait(8*time.Second, 25*time.Second)
	a.add("heal\nwait 15s")
	if parts == "all" { // a volume is now newer than its checksums, so its guest gets I/O errors until the to-do is followed
		for _, vm := range a.vms {
			a.add("%[1]s.kept$ stop %[1]s --timeout 0s\n%[1]s.kept$ force-start %[1]s --on %[2]s --confirm %[1]s", vm, partner)
		}
	} else if a.chance(0.7) {
		chooseCopy(a)
	}
}

// restoreRecentImage has a host return from an image that is too young for the log to reveal it, while the others keep its VMs running.
func restoreRecentImage(a *author) {
	host := pick(a, a.hosts...)
	a.add("heal\nsettle\nsave %s", host)
	a.wait(time.Second, 8*time.Second)
	a.add("power-off %s keep\nwait 6s\nrevert %[1]s all\nheal\nwait 6s", host)
}

// cutOffSite starts a VM at the other site, although its own has lost only the link.
func cutOffSite(a *author) {
	a.add("heal\nany$ recovery add VM --on %s\nwait 3s", a.remote)
	if a.chance(0.7) {
		a.add("isolate %s\nwait 4s", a.remote)
		a.run(a.remote, "declare-dead %s --confirm %[1]s", pick(a, a.hosts...))
	} else {
		a.cutOffOnlyCopy() // the others keep their quorum
	}
	a.run(a.remote, "recovery start VM --confirm VM")
	a.rejoinCutOff(a.remote)
	if a.chance(0.7) {
		a.run("any", "fail-back VM --when-ready")
	}
}

// startBesideCutOffHost forces a start from the second copy, while the guest goes on writing to the first.
func startBesideCutOffHost(a *author) {
	a.add("heal")
	a.cutOffOnlyCopy()
	a.run("VM.second", "force-start VM --on VM.second --confirm VM")
	a.rejoinCutOff("VM.primary")
}

// cutOffOnlyCopy isolates the VM's host when it needs no other one to acknowledge writes.
func (a *author) cutOffOnlyCopy() {
	a.add("kill-and-hold VM.second\nwait 5s\nisolate VM.primary\nstart-daemon VM.second\nwait 6s")
}

// rejoinCutOff lets both guests write for a while. The side that was cut off may lose its power before it hears of the other one.
func (a *author) rejoinCutOff(survivor string) {
	a.wait(2*time.Second, 8*time.Second)
	if a.chance(0.5) {
		a.add("lose-site %s\nwait 2s", survivor)
	}
	a.add("heal\nwait 15s")
	if a.chance(0.7) {
		chooseCopy(a)
	}
}
