package campaign

import "time"

// These episodes take a host out of the pool whose role the engine does not hand over by itself.

// replaceRecoveryHost names the successor, or lets leave find it by its site.
func replaceRecoveryHost(a *author) {
	a.add("any$ recovery add VM --on %s\nwait 2s", a.remote)
	if a.chance(0.5) {
		a.powerOff(a.remote)
		a.wait(time.Second, 6*time.Second)
	}
	if a.chance(0.5) {
		a.add("any$ set %s site=west\nany$ set VM.spare site=west", a.remote)
	} else {
		a.run("any", "recovery add VM --on VM.spare")
	}
	a.leaveAndRejoin(a.remote)
}

// replaceFormerHost removes a host of the main site while the VM runs at the other one.
func replaceFormerHost(a *author) {
	host := pick(a, a.hosts...)
	a.add("any$ recovery add VM --on %s\nwait 2s\nlose-site %[1]s\nstart-daemon %[1]s\nwait 4s", a.remote)
	a.run(a.remote, "declare-dead %s --confirm %[1]s", host)
	a.run(a.remote, "recovery start VM --confirm VM")
	a.add("heal\nwait 5s")
	if a.chance(0.5) {
		a.powerOff(host)
	}
	if a.chance(0.5) {
		for _, other := range a.hosts {
			a.add("any$ set %s site=east", other)
		}
	} else {
		a.run("any", "move-copy VM --from %s --to VM.spare", host)
	}
	a.leaveAndRejoin(host)
	a.run("any", "fail-back VM --when-ready")
}

// replaceSharedHost gives a VM on shared storage another host, which may then have to take over.
func replaceSharedHost(a *author) {
	if a.chance(0.4) {
		a.fault("VM.second")
		a.wait(100*time.Millisecond, 6*time.Second)
	}
	a.run("any", "move-copy VM --from VM.second --to VM.spare --confirm VM")
	if a.chance(0.5) {
		a.fault("VM.primary")
		a.wait(time.Second, 45*time.Second)
	} else if a.chance(0.5) {
		a.leaveAndRejoin(pick(a, a.hosts...))
	}
}

func (a *author) leaveAndRejoin(member string) {
	a.run("any", "leave %s", member)
	a.wait(100*time.Millisecond, 5*time.Second)
	a.add("reinstall %s %s\njoin %[1]s", member, pick(a, "keep", "wipe"))
}
