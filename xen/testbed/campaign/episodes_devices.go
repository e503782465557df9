package campaign

import (
	"fmt"
	"time"
)

// This file has the episodes in which devices and files change their names, their owners or their contents.

// addForeignFile puts a file of the administrator's on a host, mostly where Holdfast keeps its own.
func (a *author) addForeignFile(host string) {
	folder := pick(a, "copies--VM--", "copies--VM--", "copies--VM--", "copies--VM.released--", "copies--")
	a.add("reuse %s %s%s.%s", host, folder, a.newVolume(), pick(a, "img", "raw"))
}

// foreignFiles has Holdfast delete or rename a copy that has such a file beside it.
func foreignFiles(a *author) {
	a.addForeignFile("VM.second")
	a.addForeignFile(a.host())
	a.removeCopy()
}

func (a *author) removeCopy() {
	if len(a.hosts) > 2 && a.chance(0.6) {
		a.run("any", "move-copy VM --from VM.second --to VM.spare")
		a.add("wait 3s")
		return
	}
	pick(a, forget, deleteVM)(a)
}

// loseRename cuts the power of a host that has just renamed a copy's files.
func loseRename(a *author) {
	host := pick(a, "VM.second", "VM.second", "VM.primary")
	if a.chance(0.3) {
		disk := a.addDisk()
		a.stopThenStart()
		a.add("crash-after-rename %s", host)
		a.removeAndReuse(disk)
		return
	}
	if a.chance(0.3) { // the files are then renamed one by one
		a.addForeignFile(host)
	}
	a.add("any$ stop VM\ncrash-after-rename %s\nany$ %s VM --confirm VM", host, pick(a, "forget", "delete"))
	a.wait(time.Second, 8*time.Second)
	a.protectNew(pick(a, a.hosts...), a.newVolume())
}

// renameDevices reboots a host, and the VM's volume comes back under the name of another device, or under a new one.
func renameDevices(a *author) {
	other := a.newVolume()
	switch a.IntN(5) {
	case 0:
	case 1:
		other = pick(a, pick(a, a.vms...)+".volume", "VM-xvdb")
	default:
		a.add("reuse VM.origin %s", other)
	}
	if a.chance(0.25) {
		a.run("any", "stop VM")
	}
	a.powerOff("VM.origin")
	a.wait(500*time.Millisecond, 8*time.Second)
	a.add("swap VM.origin VM.volume %s\npower-on VM.origin\nwait 3s", other)
	switch a.IntN(5) { // only a device without an identity needs either
	case 0, 1:
		a.run("VM.origin", "claim VM @%s.volume --disk xvda --on VM.origin --confirm VM", pick(a, a.vm, a.vm, pick(a, a.vms...)))
	case 2:
		a.run("any", "unclaim VM --on VM.origin")
	}
}

// replaceDrive follows the to-do about a drive that has died.
func replaceDrive(a *author) {
	if a.chance(0.4) {
		a.run("any", "stop VM")
	}
	a.add("replace-drive VM\nwait 4s")
	if a.chance(0.7) {
		a.run("VM.origin", "claim VM @VM.volume --disk xvda --on VM.origin --confirm VM")
	} else {
		a.run("any", "unclaim VM --on VM.origin")
	}
}

// returnToReusedVolume takes the copy off the VM's own volume, reuses that, and gives its host a copy again.
func returnToReusedVolume(a *author) {
	if len(a.hosts) < 3 && a.remote == "" {
		removeDisk(a)
		return
	}
	a.add("any$ migrate VM\nwait 2s")
	if a.chance(0.6) {
		a.add("kill-and-hold VM.origin\nwait 4s")
	}
	a.run("VM.primary", "move-copy VM --from VM.origin --to VM.spare")
	a.add("wait 2s\nreuse VM.origin VM.volume")
	a.add("VM.primary$ %s &", pick(a, "recovery add VM --on VM.origin", "move-copy VM --from VM.second --to VM.origin"))
	a.add("wait 1s\nstart-daemon VM.origin\nwait 3s\nfinish")
}

// reuseAfterOverride reuses the VM's volume if an override has moved the VM away from it.
func (a *author) reuseAfterOverride() {
	a.add("reuse VM.origin VM.volume")
	if a.chance(0.5) {
		a.run("any", "move-copy VM --from VM.second --to VM.origin")
	}
}

func (a *author) newDisk() string {
	a.disks++
	return fmt.Sprintf("xvd%c", 'a'+a.disks)
}

func (a *author) stopThenStart() {
	a.run("any", "stop VM")
	a.run("any", "start VM")
}

// addDisk returns the name of the disk, which is on a volume or in files.
func (a *author) addDisk() string {
	disk := a.newDisk()
	if a.chance(0.6) {
		host := pick(a, "VM.origin", "VM.primary")
		a.add("add-volume VM %s VM-%s", host, disk)
		a.run(host, "config VM --add-disk %s=@VM-%[1]s", disk)
	} else {
		a.run("any", "config VM --add-disk %s=128K", disk)
	}
	return disk
}

func changeDisks(a *author) {
	if a.chance(0.5) {
		removeDisk(a)
		return
	}
	a.addDisk()
	if a.chance(0.8) { // otherwise the change stays pending
		a.stopThenStart()
	}
}

func removeDisk(a *author) {
	disk := a.addDisk()
	a.stopThenStart()
	a.removeAndReuse(disk)
}

func (a *author) removeAndReuse(disk string) {
	a.wait(time.Second, 4*time.Second)
	a.run("any", "config VM --remove-disk %s --confirm VM", disk)
	a.stopThenStart()
	a.add("reuse VM.origin VM-%s", disk)
}

// restoreHost restores a host from an image, which lacks what has happened since.
func restoreHost(a *author) {
	host := pick(a, a.hosts...)
	a.add("heal\nsave %s", host)
	pick(a, migrate, moveCopy, stopAndStart, forget, removeDisk, grow)(a)
	a.add("heal\nrestore-image %s %s", host, pick(a, "state", "all"))
}

func corruptBlock(a *author) {
	a.add("corrupt VM %s %s", pick(a, "one", "both"), pick(a, "wrong", "unreadable"))
}

// sharedEpisodes are those of a plan with shared storage. They leave out what the manual forbids there, such as a split brain.
var sharedEpisodes = []func(*author){
	outage, outage, stopAndStart, migrate, maintain, reboot, drill, upgrade, twoOperators, busyProbe,
	overrideQuorum, powerDown, changeLevel, changeHardware, lookAround,
}

// protectShared adds the VM on shared storage. Another operator may give the same volume to another VM at that moment.
func (a *author) protectShared() {
	const protect = "%s$ protect %s restart --shared --from %[2]s.cfg --boot --second %s --confirm %[2]s &"
	volume, rival, race := a.newVolume(), a.newName(), a.chance(0.7)
	a.add("share VM %s", volume)
	if race {
		a.add("share %s %s", rival, volume)
	}
	a.add(protect, a.hosts[0], a.vm, a.hosts[1])
	if race {
		a.add(protect, a.hosts[1], rival, a.hosts[0])
	}
	a.add("finish")
}
