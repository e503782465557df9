package campaign

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// episodes are what operators do. TestPlansHaveEveryCommand demands that they use every command that changes a pool.
var episodes = []func(*author){
	outage, outage, stopAndStart, stopAndStart, migrate, migrate, changeLevel, maintain, moveCopy, grow, changeDisks, editFromDom0, editFromDom0,
	backUpAndRestore, forget, newVM, importVM, reinstall, reinstall, replaceMember, forceStart, overrideQuorum, recoveryCopy, loseSite, loseSite,
	createVM, uploadISO, deleteVM, reboot, policies, settings, settings, drill, upgrade, powerDown,
	scheduleBackups, qualify, backUpAndRestore,
	foreignFiles, foreignFiles, loseRename, renameDevices, renameDevices, renameDevices, returnToReusedVolume, restoreHost, corruptBlock,
	twoOperators, twoOperators, addTwice, wrongDisk, wrongCommand, busyProbe, busyProbe,
	protectRunning, protectRunning, orderedStart, changeHardware, lookAround, cancelOperation, update, changeMachine,
}

// outage has one or two faults, which may last until the pool replaces the host.
func outage(a *author) {
	for range 1 + a.IntN(2) {
		if a.chance(0.2) {
			a.add("reboot VM")
		} else {
			a.fault(a.host())
		}
		a.wait(time.Second, 8*time.Second)
	}
	if a.chance(0.2) {
		a.add("wait 25s")
	}
	if a.chance(0.3) {
		a.add("heal")
		a.run("any", "clear")
	}
}

func stopAndStart(a *author) {
	a.run("any", "stop VM%s", pick(a, "", "", "", " --timeout 0s"))
	if a.chance(0.5) {
		a.fault(a.host())
		a.wait(time.Second, 6*time.Second)
	}
	if a.chance(0.6) {
		a.run("any", "start VM")
	}
}

func migrate(a *author) {
	a.wait(time.Second, 6*time.Second) // a preview is checked only when the faults before it are over
	a.run("any", "migrate VM%s", pick(a, "", "", " --live", " --shutdown"))
}

func changeLevel(a *author) { a.run("any", "protect VM %s", a.level()) }

func maintain(a *author) {
	host := pick(a, a.hosts...)
	if a.chance(0.5) {
		a.run(host, "maintain --until-boot")
		a.add("power-off %s keep\nwait 3s\npower-on %[1]s", host)
		return
	}
	a.run("any", "maintain %s", host)
	a.wait(100*time.Millisecond, 3*time.Second)
	a.run("any", "resume %s%s", host, pick(a, "", " --move-back"))
}

// moveCopy may take the copy off the VM's own volume, which is then given to another VM.
func moveCopy(a *author) {
	if a.chance(0.7) {
		a.run("any", "migrate VM")
		a.add("wait 2s")
	}
	a.run("any", "move-copy VM --from VM.second --to VM.spare")
	if i := slices.Index([]string{"db", "web", "mail"}, a.vm); i >= 0 && a.chance(0.6) {
		a.add("wait 3s")
		former := a.vm
		a.addVM()
		a.protectNew(former+".origin", fmt.Sprint("vol", i+1))
		if a.chance(0.6) {
			a.run("any", "stop VM")
			a.vm = former
			a.powerOff("VM.second")
			a.add("wait 25s")
		}
	}
}

func grow(a *author) {
	if a.chance(0.9) {
		a.add("extend VM blank")
	}
	a.run("VM.primary", "grow VM%s", pick(a, "", " xvda 352K", " xvda 352K", " xvda 448K"))
}

func editFromDom0(a *author) {
	a.run("any", "stop VM")
	commands := []func(){func() {
		a.run("any", "keep-copy VM --on %s --confirm VM", pick(a, "VM.origin", "VM.origin", "VM.primary", "VM.second"))
	}}
	if a.chance(0.5) {
		a.add("edit VM %s", pick(a, "VM.primary", "VM.second"))
	} else {
		a.add("extend VM filled")
		commands = append(commands, func() { a.run("VM.primary", "grow VM%s", pick(a, "", "", " xvda 352K")) })
	}
	a.wait(time.Millisecond, 4*time.Second)
	if a.chance(0.3) {
		commands = append(commands, func() { a.run("any", "start VM") })
	}
	for _, i := range a.Perm(len(commands)) {
		commands[i]()
	}
}

func backUpAndRestore(a *author) {
	if a.chance(0.9) {
		a.run(pick(a, "VM.primary", "any"), "backup VM VM.tar")
		a.wait(time.Second, 4*time.Second)
	}
	a.run("any", "stop VM")
	a.wait(100*time.Millisecond, 2*time.Second)
	const restore = "restore VM VM.tar --confirm VM"
	switch home := pick(a, "VM.primary", "VM.second"); {
	case a.chance(0.3):
		a.run("any", "forget VM --confirm VM")
		a.run(pick(a, a.hosts...), restore)
	case a.chance(0.3):
		a.run(home, restore+" --discard-present")
	case a.snapshots != nil:
		a.run(home, restore)
		a.snapshots[a.vm] = append(a.snapshots[a.vm], "VM.snapshot")
	default: // the other episodes of such a plan expect no snapshot
		a.run(home, restore)
		a.add("any$ snapshot delete VM --all --confirm VM")
	}
}

// forget removes a VM, and protects it again or gives its name to a new one, perhaps on the same volume.
func forget(a *author) {
	a.mayDeleteSnapshots()
	a.run("any", "stop VM")
	a.run("any", "forget VM --confirm VM%s", pick(a, "", " --force"))
	a.wait(time.Millisecond, 3*time.Second)
	switch a.IntN(5) {
	case 0:
		a.run("VM.origin", "protect VM %s --from VM.cfg --boot", a.level())
	case 1, 2:
		a.protectNew("VM.origin", fmt.Sprint("vol", 1+a.IntN(a.volumes)))
	default:
		a.protectNew(pick(a, a.hosts...), a.newVolume())
	}
}

// addVM makes the episode one about a new VM. Some names begin with that of another.
func (a *author) addVM() {
	a.vm = pick(a, "app", "db.new", "db-1")
	if !slices.Contains(a.vms, a.vm) {
		a.vms = append(a.vms, a.vm)
	}
}

// newVM may lose the VM's host during the first copy.
func newVM(a *author) {
	a.addVM()
	if a.chance(0.6) {
		a.protectNew(pick(a, a.hosts...), a.newVolume())
		return
	}
	a.add("slow-links\ndefine VM %s %s\nVM.origin$ protect VM ha --from VM.cfg --boot &", pick(a, a.hosts...), a.newVolume())
	a.wait(500*time.Millisecond, 3*time.Second)
	a.powerOff("VM.origin")
	a.add("wait 4s")
	a.run("any", "force-start VM --on VM.second --confirm VM")
}

// protectRunning protects a guest that an administrator has started.
func protectRunning(a *author) {
	a.vm = a.newName()
	a.vms = append(a.vms, a.vm)
	hosts := a.Perm(len(a.hosts))
	a.add("define VM %s %s\nxl-create VM", a.hosts[hosts[0]], a.newVolume())
	a.run("VM.origin", "protect VM %s --from VM.cfg --second %s", a.level(), a.hosts[hosts[1]])
	a.add("heal\nxl-destroy VM")
}

// orderedStart makes the VMs boot in turn, after a loss of power.
func orderedStart(a *author) {
	for i, order := range a.Perm(len(a.vms)) {
		a.add("any$ set %s start-order=%d start-delay=1s start-timeout=5s", a.vms[i], order+1)
	}
	for _, host := range a.hosts {
		a.powerOff(host)
	}
	a.add("heal")
	a.wait(100*time.Millisecond, 4*time.Second)
	if a.chance(0.5) {
		a.fault(a.host())
	}
}

// changeHardware changes what a guest has besides its disks.
func changeHardware(a *author) {
	for range 2 {
		a.run("any", "config VM %s", pick(a, "vcpus=2", "--remove-nic 0 --add-nic bridge=xenbr0", "--from VM.cfg", "--discard"))
	}
	a.add("any$ config VM --pending")
	if a.chance(0.3) {
		a.stopThenStart()
		return
	}
	a.run("any", "config VM%s --restart", pick(a, "", " vcpus=3", " --set-nic 0,vlan=30", " --set-nic 0,vlan=none", " --add-disk "+a.newDisk()+"=128K"))
}

func importVM(a *author) {
	a.addVM()
	a.add("export VM")
	if a.chance(0.4) { // the daemon has to remove what this import leaves
		a.add("truncate-export VM")
		a.run(pick(a, a.hosts...), "import VM.xva --name VM --mac new")
		a.add("export VM")
	}
	a.run(pick(a, a.hosts...), "import VM.xva --name VM --level %s --mac new", a.level())
}

func createVM(a *author) {
	a.addVM()
	a.createNew()
	if a.chance(0.6) {
		a.run("any", "disc VM %s", pick(a, "drivers.iso", "--eject"))
	}
}

// uploadISO repeats its upload, which resumes one that was interrupted.
func uploadISO(a *author) {
	for range 2 {
		a.run("any", "iso upload install.iso --name os.image")
	}
	a.addVM()
	a.createFrom("os.image")
	a.run("any", "iso list")
	if a.chance(0.5) {
		a.run("any", "disc VM --eject")
	}
	a.run("any", "iso delete os.image")
}

func (a *author) createNew() { a.createFrom("install.iso") }

func (a *author) createFrom(disc string) {
	i := a.IntN(len(a.hosts))
	a.run("any", "create VM --iso "+disc+" --disk 256K --memory 64M --level %s --on %s --second %s", a.level(), a.hosts[i], a.hosts[(i+1)%len(a.hosts)])
}

// deleteVM gives the name to a new VM, which must not see the old data.
func deleteVM(a *author) {
	a.mayDeleteSnapshots()
	a.run("any", "stop VM")
	a.run("any", "delete VM --confirm VM")
	a.wait(time.Millisecond, 3*time.Second)
	a.createNew()
}

func reboot(a *author) { a.run("any", "reboot VM%s", pick(a, "", "", " --hard")) }

// reinstall may hit a host that has the only current copy.
func reinstall(a *author) {
	host := pick(a, a.hosts...)
	if a.chance(0.6) {
		a.powerOff(pick(a, slices.DeleteFunc(slices.Clone(a.hosts), func(other string) bool { return other == host })...))
		a.add("wait 5s")
	}
	a.add("reinstall %s %s\nheal\nwait 3s", host, pick(a, "keep", "keep", "wipe"))
	if a.chance(0.3) {
		a.run("any", "leave %s.former", host)
	}
	if a.chance(0.5) {
		a.add("rejoin %s", host) // if that is refused, it joins under another name
	}
	a.add("join %s\nwait 3s", host)
	if a.chance(0.3) {
		a.run("any", "force-start VM --on %s --confirm VM", pick(a, host, pick(a, a.hosts...)))
	}
	a.run("any", "leave %s.former", host)
	if a.chance(0.3) {
		chooseCopy(a)
	} else if a.chance(0.3) {
		a.run("any", "unclaim VM --on %s", host)
	}
}

func replaceMember(a *author) {
	a.leaveAndRejoin(pick(a, a.members...))
}

// forceStart starts a VM from a copy that has missed writes.
func forceStart(a *author) {
	a.add("%s VM.second\nwait 5s", pick(a, "isolate", "kill-and-hold"))
	if a.chance(0.7) {
		a.add("heal")
		a.powerOff("VM.primary")
	} else {
		a.add("heal\nisolate VM.primary")
	}
	a.add("wait 4s")
	a.run("VM.second", "force-start VM --on VM.second --confirm VM")
	a.wait(time.Second, 4*time.Second)
}

// overrideQuorum lets one host continue alone.
func overrideQuorum(a *author) {
	host := pick(a, a.hosts...)
	a.add("lose-site %s\nwait 4s", host)
	dead := pick(a, slices.DeleteFunc(slices.Clone(a.hosts), func(other string) bool { return other == host })...)
	a.run(host, "declare-dead %s --confirm %[1]s", dead)
	a.wait(2*time.Second, 6*time.Second)
	a.endOverride(host)
}

// endOverride may let the lost members return behind the back of the one that has continued, which is a split brain.
func (a *author) endOverride(host string) {
	if a.chance(0.6) {
		a.add("heal\nwait 5s")
		if a.chance(0.3) {
			chooseCopy(a)
		}
		return
	}
	a.add("isolate %s", host)
	for _, m := range a.members {
		a.add("power-on %s", m)
	}
	a.add("wait 15s\nheal\nwait 6s")
	chooseCopy(a)
}

// chooseCopy decides about a copy that was kept because it may have writes that the VM lacks.
func chooseCopy(a *author) {
	if a.chance(0.4) {
		a.reuseAfterOverride()
	}
	if a.chance(0.5) {
		a.run("any", "discard-copy VM --on VM.kept --confirm VM")
		return
	}
	a.run("any", "stop VM")
	a.run("any", "force-start VM --on %s --confirm VM", pick(a, "VM.kept", "VM.kept", "VM.recovery", pick(a, a.hosts...)))
}

func recoveryCopy(a *author) {
	a.run("any", "recovery add VM --on %s", cmp.Or(a.remote, "VM.spare"))
	a.wait(100*time.Millisecond, 3*time.Second)
	a.run("any", "recovery %s", pick(a, "test VM", "remove VM", "add VM --rpo 5s"))
}

// loseSite follows docs/backup.md. The recovery host may have missed what happened just before.
func loseSite(a *author) {
	host := a.remote
	if host == "" {
		overrideQuorum(a)
		return
	}
	a.add("any$ recovery add VM --on %s\nwait 2s", host)
	if a.chance(0.5) {
		vm := a.vm
		a.vm = a.vms[(slices.Index(a.vms, vm)+1)%len(a.vms)]
		a.missChange(host)
		a.vm = vm
		a.add("wait 6s")
	}
	a.add("lose-site %s\nstart-daemon %[1]s\nwait 4s", host)
	a.run(host, "declare-dead %s --confirm %[1]s", pick(a, a.hosts...))
	a.run(host, "recovery start VM --confirm VM")
	a.wait(100*time.Millisecond, 4*time.Second)
	a.endOverride(host)
	if a.chance(0.25) {
		a.run(host, "recovery add VM --on %s", pick(a, a.hosts...))
		a.reuseAfterOverride()
	}
	if a.chance(0.7) {
		a.run("any", "fail-back VM --when-ready")
	}
}

// missChange changes the pool while the daemon of a host is down.
func (a *author) missChange(host string) {
	if a.chance(0.2) {
		disk := a.addDisk()
		a.stopThenStart()
		a.add("kill-and-hold %s", host)
		a.removeAndReuse(disk)
		return
	}
	a.add("kill-and-hold %s", host)
	switch a.IntN(5) {
	case 0:
		a.vm = a.newName()
		a.protectNew(pick(a, a.hosts...), a.newVolume())
	case 1:
		a.add("any$ stop VM\nany$ forget VM --confirm VM\nreuse VM.origin VM.volume")
	case 2:
		a.powerOff("VM.primary")
	default:
		pick(a, migrate, grow)(a)
	}
}

func policies(a *author) {
	switch a.IntN(3) {
	case 0:
		a.run("any", "apply %s.toml", a.level())
	case 1:
		a.run("any", "apart VM %s%s", pick(a, a.vms...), pick(a, "", " --copies"))
	default:
		a.run("any", "set %s", pick(a, "VM latency-target=20ms", "VM balance=on checkpoint-method=cooperative",
			"VM start-order=1 start-delay=2s latency-target=5ms", "VM second=other-site latency-target=auto checkpoint-method=default",
			"VM repair=never latency-target=50ms", "VM shutdown-timeout=2m", "a site=north", "b site=south", "b memory=2MiB"))
	}
}

func settings(a *author) {
	switch a.IntN(4) {
	case 0:
		a.run("any", "settings failure-detection=%s", pick(a, "1000ms", "default", "1500ms alert.after=5m"))
	case 1:
		a.run("any", "alert mute VM")
		a.run("any", "alert unmute VM")
	case 2:
		a.run("any", "settings remote.enabled=on")
		a.add("wait 1s") // another member may get the next command
		a.run("any", "invite user it --role admin")
		a.add("wait 1s")
		a.run("any", "access password it")
		a.run("any", "access password it%s", pick(a, "", " --remove", " --remove-totp"))
		a.run("any", "access remove it")
	default:
		a.run(pick(a, a.members...), "address --port %d", 9100+a.IntN(100))
	}
}

func drill(a *author) {
	a.add("wait 5s") // it is refused just after a daemon has started
	a.run("any", "drill %s --confirm %[1]s%s", pick(a, a.hosts...), pick(a, "", " --no-wait"))
}

// powerDown may be cancelled, or the battery may run out first.
func powerDown(a *author) {
	except := ""
	if a.remote != "" {
		except = " --except " + a.remote
	}
	a.run("any", "power-down --confirm pool%s%s", except, pick(a, "", "", " --no-wait", " --timeout 0s"))
	a.wait(time.Millisecond, 3*time.Second)
	switch a.IntN(4) {
	case 0:
		a.run("any", "power-down --cancel")
	case 1:
		for _, host := range a.hosts {
			a.powerOff(host)
		}
	case 2:
		a.fault(a.host())
		a.wait(time.Second, 25*time.Second)
	}
	a.add("wait 10s")
}

// qualify may be killed, or meet a fault. Its probe guest then stays for a minute, through the next episodes.
func qualify(a *author) {
	hosts := a.Perm(len(a.hosts))
	a.add("qualify %s %s %s", a.hosts[hosts[0]], a.hosts[hosts[1]], pick(a, "restart", "ha", "ft", "ft"))
	a.wait(10*time.Millisecond, 6*time.Second)
	switch a.IntN(4) {
	case 0:
		a.add("interrupt")
	case 1:
		a.fault(a.host())
	case 2:
		pick(a, migrate, maintain, replaceMember, policies, drill, upgrade, powerDown)(a)
	}
	a.add("finish")
}

func upgrade(a *author) {
	a.add("heal\nnew-package")
	a.run("any", "upgrade%s", pick(a, "", " a", " b"))
}
