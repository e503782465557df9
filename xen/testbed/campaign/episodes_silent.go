package campaign

import "time"

// hasSilentFaults reports whether the plan of a seed is about them.
func hasSilentFaults(seed uint64) bool { return seed > fixedSeeds && seed%5 == 0 }

// silentEpisodes are those of such a plan. Its ordinary episodes get silent faults too, at any moment.
var silentEpisodes = []func(*author){
	singleFault, singleFault, singleFault, singleFault, singleFault, repairDisk, updateMicrocode, failOverWithoutAFeature,
	outage, stopAndStart, migrate, changeLevel, maintain,
}

// silentFaultEpisodes is how many episodes it has. Each may wait half a minute for a sensor.
const silentFaultEpisodes = 4

func (a *author) silentFault(host string) {
	switch kind := pick(a, "cut-lan", "cut-lan", "restart-switch", "lose-packets", "kill-qemu", "kill-qemu", "hang-qemu", "hang-toolstack",
		"boot-without", "fail-disk", "fail-disk", "change-cpu"); kind {
	case "cut-lan":
		a.add("cut-lan %s %s", host, pick(a, "both", "sending", "receiving"))
	case "restart-switch":
		a.add("restart-switch %s %s %s", pick(a, "silent", "carrier"), pick(a, "4s", "8s", "20s"), pick(a, "0s", "1s", "7s"))
	case "lose-packets":
		a.add("lose-packets\nwait 15s")
	case "kill-qemu":
		a.add("kill-qemu VM %s %s", pick(a, "VM.primary", host), pick(a, "pv", "emulated"))
	case "hang-qemu":
		a.add("hang-qemu VM %s", pick(a, "VM.primary", host))
	case "hang-toolstack":
		a.add("hang-toolstack %s", host)
	case "boot-without":
		a.add("boot-without %s %s", host, pick(a, "a1", "management"))
	case "fail-disk":
		a.add("fail-disk %s %s", host, pick(a, "hangs", "vanishes"))
	case "change-cpu":
		a.add("change-cpu %s %s", host, pick(a, "fewer", "original", "more"))
	}
}

// rest brings the pool into a state in which the next fault is its only one.
func (a *author) rest() {
	a.add("heal\nany$ clear\nawait-rest")
	a.wait(time.Millisecond, 5*time.Second) // so that it falls anywhere between two checks
}

func singleFault(a *author) {
	a.rest()
	a.silentFault(a.host())
	a.add("expect-report")
	if a.chance(0.4) {
		a.add("probe %s", a.host())
	}
	a.add("expect-recovery")
}

// repairDisk takes a host whose disk has failed out of the pool, to replace that.
func repairDisk(a *author) {
	host := pick(a, a.hosts...)
	a.rest()
	a.add("fail-disk %s %s\nexpect-report", host, pick(a, "hangs", "vanishes"))
	a.run("any", "maintain %s", host)
	a.add("power-off %s lose\nwait 3s\nheal\nwait 3s", host)
	a.run("any", "resume %s", host)
}

// updateMicrocode gives some hosts other CPU features, one after the other.
func updateMicrocode(a *author) {
	version := pick(a, "fewer", "more")
	for _, host := range a.hosts[:1+a.IntN(len(a.hosts))] {
		a.add("settle")
		a.run("any", "maintain %s", host)
		a.add("change-cpu %s %s", host, version)
		a.run("any", "resume %s", host)
	}
}

// failOverWithoutAFeature takes a CPU feature from an ft guest's secondary. The primary fails during the resync that follows, or later.
func failOverWithoutAFeature(a *author) {
	a.run("any", "protect VM ft")
	a.rest()
	a.add("change-cpu VM.second fewer")
	a.wait(time.Millisecond, 15*time.Second)
	a.add("%s", pick(a, "power-off VM.primary lose", "reboot VM", "fail-disk VM.primary vanishes", "kill-qemu VM VM.primary pv"))
	a.wait(5*time.Second, 15*time.Second)
	a.add("heal")
}
