package campaign

import (
	"fmt"
	"time"
)

// This file has the episodes in which operators make mistakes, or get in each other's way.

// newName returns a name that no VM of the plan has had.
func (a *author) newName() string {
	a.names++
	return fmt.Sprint("guest", a.names)
}

// atOnce runs two commands at almost the same time.
func (a *author) atOnce(one, other string) {
	a.add("%s &", one)
	if a.chance(0.4) {
		a.wait(time.Millisecond, 50*time.Millisecond)
	}
	a.add("%s &\nfinish", other)
}

// twoOperators gives two members different commands for one VM.
func twoOperators(a *author) {
	commands := []string{
		"stop VM", "migrate VM", "reboot VM", "protect VM " + a.level(), "move-copy VM --from VM.second --to VM.spare", "backup VM VM.tar",
		"config VM --add-disk " + a.newDisk() + "=128K", "config VM vcpus=4 --restart", "recovery add VM --on VM.spare",
	}
	if a.chance(0.4) {
		a.add("any$ stop VM")
		commands = []string{"start VM", "start VM", "forget VM --confirm VM", "delete VM --confirm VM", pick(a, commands...)}
	}
	order := a.Perm(len(commands))
	a.atOnce("any$ "+commands[order[0]], "any$ "+commands[order[1]])
	a.stopped[a.vm] = true
}

// cancelOperation has one operator cancel what another has begun, whether or not that can be cancelled.
func cancelOperation(a *author) {
	if a.chance(0.3) {
		a.add("any$ backup VM VM.tar\nany$ stop VM\nVM.primary$ restore VM VM.tar --confirm VM &")
		a.stopped[a.vm] = true
		a.wait(time.Millisecond, 100*time.Millisecond)
	} else {
		a.add("slow-links\nVM.second$ %s &", pick(a, "backup VM VM.tar", "backup VM VM.tar", "migrate VM", "protect VM "+a.level()))
		a.wait(10*time.Millisecond, 500*time.Millisecond)
	}
	a.add("any$ cancel VM.operation\nany$ operations%s\nfinish", pick(a, "", " VM"))
}

// addTwice has two operators add VMs with one name, or with one volume.
func addTwice(a *author) {
	const (
		create  = "%s$ create VM --disk 256K --memory 64M --level ha --on %[1]s --second %s"
		protect = "%s$ protect %s ha --from %[2]s.cfg --boot --second %s"
	)
	hosts := a.Perm(len(a.hosts))
	here, there := a.hosts[hosts[0]], a.hosts[hosts[1]]
	a.vm = a.newName()
	a.vms = append(a.vms, a.vm)
	switch volume := a.newVolume(); a.IntN(3) {
	case 0:
		a.atOnce(fmt.Sprintf(create, here, there), fmt.Sprintf(create, there, here))
	case 1:
		a.add("define VM %s %s\ndefine VM %s %[2]s", here, volume, there)
		a.atOnce(fmt.Sprintf(protect, here, a.vm, there), fmt.Sprintf(protect, there, a.vm, here))
	default:
		rival := a.newName()
		a.add("define VM %s %s\nuse %s %[1]s %[2]s", here, volume, rival)
		a.atOnce(fmt.Sprintf(protect, here, a.vm, there), fmt.Sprintf(protect, here, rival, there))
	}
	a.add("wait 2s")
	a.run("any", "stop VM") // a second VM on its disks could then boot
}

// wrongDisk gives a disk of the VM to another one, or keeps a new VM's image where Holdfast keeps copies.
func wrongDisk(a *author) {
	if a.chance(0.6) {
		a.run("any", "stop VM") // nothing holds its disks open then
	}
	host, file := "VM.origin", "VM.volume"
	if a.chance(0.5) {
		host, file = "VM.second", "copies--VM--data"
	}
	name := a.newName()
	switch a.IntN(4) {
	case 0:
		other := pick(a, a.vms...)
		a.add("%s$ config %s --add-disk %s=@%s", host, other, a.newDisk(), file)
		a.add("any$ stop %s\nany$ start %[1]s", other)
		return
	case 1:
		a.add("define %s %s copies--%s--%s.img", name, host, pick(a, name, a.vm), a.newVolume())
	default:
		a.add("use %s %s %s", name, host, file)
	}
	a.add("%s.origin$ protect %[1]s %s --from %[1]s.cfg --boot", name, a.level())
}

// wrongCommand gives commands that do not fit the state of the VM, or were meant for another.
func wrongCommand(a *author) {
	for range 3 {
		a.add("any$ %s", pick(a,
			"delete VM --confirm other", "delete VM --confirm VM", "forget VM --confirm VM --force",
			"discard-copy VM --on VM.primary --confirm VM", "discard-copy VM --on VM.second --confirm VM",
			"keep-copy VM --on VM.spare --confirm VM", "force-start VM --on VM.spare --confirm VM",
			"create VM --disk 256K --memory 64M --on VM.second", "move-copy VM --from VM.second --to VM.primary",
			"recovery add VM --on VM.second", "unclaim VM --on VM.primary", "unclaim VM --on VM.second",
			"grow VM xvda 64K", "config VM --remove-disk xvda --confirm VM"))
	}
}

// busyProbe tests REDUNDANT while a command runs.
func busyProbe(a *author) {
	a.add("heal\nsettle")
	a.add("any$ %s &", pick(a,
		"migrate VM", "migrate VM", "move-copy VM --from VM.second --to VM.spare", "protect VM ft", "protect VM ha", "reboot VM",
		"backup VM VM.tar", "recovery add VM --on VM.spare", "config VM --add-disk "+a.newDisk()+"=128K"))
	a.wait(time.Millisecond, 300*time.Millisecond)
	a.add("probe-now %s\nfinish", a.host())
}

// lookAround gives commands that must change nothing. The checks allow them no loss.
func lookAround(a *author) {
	if a.chance(0.4) {
		a.run("any", "stop VM")
	}
	for range 2 {
		a.run("any", "%s", pick(a, "doctor", "events VM", "policies", "place new "+a.level()+" --memory 1", "config VM", "status VM"))
	}
	for range 6 {
		a.add("any$ %s --dry-run", pick(a,
			"protect VM "+a.level(), "delete VM", "forget VM", "force-start VM --on VM.second", "keep-copy VM --on VM.second",
			"discard-copy VM --on VM.second", "move-copy VM --from VM.second --to VM.spare", "recovery add VM --on VM.spare",
			"recovery remove VM", "unclaim VM --on VM.second", "grow VM xvda 448K", "apply ft.toml", "set VM backup-keep=2",
			"declare-dead VM.second", "drill VM.primary", "power-down", "resume VM.second", "clear", "start VM", "stop VM"))
	}
}
