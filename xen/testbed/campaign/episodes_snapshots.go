package campaign

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// This file has the episodes about snapshots, clones and backup destinations.

var snapshotEpisodes = []func(*author){
	takeSnapshots, takeSnapshots, snapshotOutlasts, snapshotOutlasts, snapshotOfSeveralDisks, deleteSnapshot, expireSnapshot, expireSnapshot,
	revert, revert, revert, revertWithRecoveryCopy, clone, clone, storeAndRestore, storeAndRestore, snapshotRace, snapshotRace,
}

// runBusy is like run, for a command that copies disks. The guest writes meanwhile, and a fault may come at any moment of the time
// that the command takes.
func (a *author) runBusy(takes time.Duration, format string, args ...any) {
	moment := func(most time.Duration) time.Duration {
		return time.Duration(a.Int64N(int64(most))).Round(100 * time.Microsecond)
	}
	if a.chance(0.8) {
		a.add("busy VM %v\nwait %v", moment(600*time.Millisecond), moment(30*time.Millisecond))
	}
	line := "any$ " + fmt.Sprintf(format, args...)
	if !a.chance(max(a.risk, 0.4)) {
		a.add("%s", line)
		return
	}
	a.add("%s &", line)
	if takes == revertTime && !strings.Contains(line, "--discard-present") && a.chance(0.7) {
		a.add("await-snapshot") // the time before that varies much, and the disks are written after it
		takes /= 2
	}
	a.add("wait %v", moment(takes/pick[time.Duration](a, 1, 1, 2, 4, 16)))
	switch a.IntN(10) {
	case 0:
		a.add("any$ cancel VM.operation")
	case 1, 2:
		a.add("crash-after-rename %s", pick(a, "VM.primary", "VM.second"))
	case 3:
		a.powerOff("VM.primary")
		a.powerOff("VM.second")
	default:
		a.fault(a.host())
	}
	if a.chance(0.7) {
		a.wait(300*time.Millisecond, 6*time.Second)
		a.add("heal")
	}
	a.add("finish")
}

// How long commands take with slow links and disks.
const takeTime, revertTime = 400 * time.Millisecond, 1200 * time.Millisecond

func (a *author) newSnapshot() string {
	a.names++
	name := fmt.Sprint("snap", a.names)
	a.snapshots[a.vm] = append(a.snapshots[a.vm], name)
	return name
}

func (a *author) take() { a.runBusy(takeTime, "snapshot take VM %s", a.newSnapshot()) }

// someSnapshot returns the name of a snapshot that the VM is likely to have.
func (a *author) someSnapshot() string {
	if len(a.snapshots[a.vm]) == 0 || a.chance(0.3) {
		a.add("busy VM 200ms\nany$ snapshot take VM %s", a.newSnapshot())
		a.wait(100*time.Millisecond, 3*time.Second)
	}
	return pick(a, "VM.snapshot", pick(a, a.snapshots[a.vm]...))
}

// mayDeleteSnapshots precedes a command that refuses a VM with snapshots.
func (a *author) mayDeleteSnapshots() {
	if len(a.snapshots[a.vm]) > 0 && a.chance(0.7) {
		a.add("any$ snapshot delete VM --all --confirm VM")
		delete(a.snapshots, a.vm)
	}
}

// takeSnapshots may do so while the VM is off, or just after a fault that no member has noticed.
func takeSnapshots(a *author) {
	switch a.IntN(4) {
	case 0:
		a.run("any", "stop VM")
	case 1:
		a.add("busy VM 300ms\n%s", pick(a, "isolate VM.primary", "isolate VM.second", "cut VM.primary VM.second", "disk-errors VM.primary"))
		a.wait(time.Millisecond, 200*time.Millisecond)
		a.add("VM.primary$ snapshot take VM %s &\nwait 5s\nheal\nfinish", a.newSnapshot())
	}
	a.take()
	a.runBusy(takeTime, "snapshot take VM --note nightly%s", pick(a, "", " --expire 2s", " --expire 8s"))
	a.add("any$ snapshot list%s", pick(a, "", " VM"))
}

// snapshotOutlasts changes the VM or its hosts, and then uses a snapshot from before that.
func snapshotOutlasts(a *author) {
	vm, name := a.vm, a.someSnapshot()
	changes := []func(*author){
		migrate, grow, grow, changeDisks, changeLevel, reinstall, replaceMember, forceStart, overrideQuorum, loseSite, restoreHost,
		backUpAndRestore, editFromDom0, forget,
	}
	if len(a.hosts) > 2 {
		changes = append(changes, moveCopy, moveCopy, moveCopy, moveCopy)
	}
	pick(a, changes...)(a)
	a.vm = vm
	a.wait(100*time.Millisecond, 4*time.Second)
	a.revertTo(name)
}

func snapshotOfSeveralDisks(a *author) {
	disk := a.addDisk()
	a.add("any$ stop VM\nany$ start VM\nwait 1s")
	a.take()
	if a.chance(0.3) {
		a.removeAndReuse(disk)
	}
	pick(a, revert, revert, clone)(a)
}

func deleteSnapshot(a *author) {
	name := a.someSnapshot()
	if a.chance(0.3) {
		a.powerOff("VM.second")
		a.add("wait 3s")
	}
	a.runBusy(takeTime/4, "snapshot delete VM %s --confirm VM", pick(a, name, name, "--all"))
	delete(a.snapshots, a.vm)
	if !strings.HasPrefix(name, "VM") && a.chance(0.4) {
		a.add("any$ snapshot take VM %s", name)
	}
}

func expireSnapshot(a *author) {
	if a.chance(0.3) {
		a.add("any$ set VM snapshot-expiry=10s\nwait 100ms")
		a.take()
	}
	a.runBusy(takeTime, "snapshot take VM %s --expire %s", a.newSnapshot(), pick(a, "1s", "3s", "10s", "1h", "0"))
	pick(a, outage, revert, clone)(a)
}

func (a *author) revertTo(name string) {
	a.runBusy(revertTime, "snapshot revert VM %s --confirm VM%s", name, pick(a, "", "", "", " --timeout 0s", " --discard-present"))
	a.stopped[a.vm] = false
}

// revert may be undone, or be followed at once by a failure or a move, so that a guest reads the other copy.
func revert(a *author) {
	name := a.someSnapshot()
	if a.chance(0.25) {
		a.run("any", "stop VM")
	}
	a.revertTo(name)
	a.wait(time.Millisecond, time.Second)
	switch a.IntN(5) {
	case 0:
		a.revertTo("VM.snapshot")
	case 1:
		a.fault(a.host())
	case 2:
		a.add("probe VM.primary")
	case 3:
		a.add("any$ migrate VM --when-ready")
	}
}

func revertWithRecoveryCopy(a *author) {
	if a.remote == "" && len(a.hosts) < 3 {
		revert(a)
		return
	}
	a.add("any$ recovery add VM --on %s", cmp.Or(a.remote, "VM.spare"))
	name := a.someSnapshot()
	a.add("busy VM 200ms\nwait 2s")
	a.revertTo(name)
	a.wait(10*time.Millisecond, 5*time.Second)
	if a.remote != "" && a.chance(0.6) {
		a.add("lose-site %s\nwait 4s\n%[1]s$ declare-dead VM.primary --confirm VM.primary", a.remote)
		a.add("%s$ recovery start VM --confirm VM\nwait 1s", a.remote)
		a.take()
		a.endOverride(a.remote)
	}
}

// newVMFlags returns the flags for a VM that is made from another one.
func (a *author) newVMFlags() string {
	if a.remote != "" { // the pool does not know which host is far away
		return " --level none" + pick(a, " --connected", "")
	}
	if a.chance(0.4) {
		return pick(a, "", " --connected")
	}
	return " --connected --level " + a.level()
}

// keepOrDelete ends an episode that has made a VM. Most are deleted, because each VM makes the rest of the plan slower.
func (a *author) keepOrDelete(name string) {
	a.wait(200*time.Millisecond, 2*time.Second)
	if a.chance(0.3) {
		a.vms = append(a.vms, name)
		return
	}
	a.add("any$ stop %s\nany$ delete %[1]s --confirm %[1]s", name)
}

func clone(a *author) {
	name, from := a.newName(), ""
	if a.chance(0.5) {
		from = " --snapshot " + a.someSnapshot()
	} else if a.chance(0.25) {
		a.run("any", "stop VM")
	}
	a.runBusy(takeTime, "clone VM %s%s%s", name, from, a.newVMFlags())
	if a.chance(0.3) {
		a.mayDeleteSnapshots()
	}
	a.keepOrDelete(name)
}

func storeAndRestore(a *author) {
	destination := pick(a, backupDestination, "vault")
	if destination != backupDestination {
		a.run("any", "destination add vault vault.folder")
		a.add("wait 100ms") // another member may get the next command
	}
	a.runBusy(takeTime/2, "backup VM --to %s", destination)
	a.add("any$ backups%s", pick(a, "", " VM"))
	a.wait(100*time.Millisecond, 3*time.Second)
	switch name := a.newName(); a.IntN(5) {
	case 0:
		a.runBusy(takeTime, "restore %s VM.backup --from %s --confirm %[1]s%[3]s", name, destination, a.newVMFlags())
		a.keepOrDelete(name)
	case 1:
		a.mayDeleteSnapshots()
		a.add("any$ stop VM\nany$ delete VM --confirm VM\nwait 1s")
		a.runBusy(takeTime, "restore VM VM.backup --from %s --confirm VM%s", destination, a.newVMFlags())
	default:
		a.runBusy(revertTime, "restore VM VM.backup --from %s --confirm VM%s", destination, pick(a, "", "", " --discard-present"))
	}
	if destination != backupDestination && a.chance(0.6) {
		a.run("any", "destination remove vault")
	}
}

// snapshotRace gives two commands for one VM, the second while the first is at work.
func snapshotRace(a *author) {
	name := a.someSnapshot()
	own := []string{
		"snapshot take VM " + a.newSnapshot(), "snapshot revert VM " + name + " --confirm VM", "snapshot revert VM VM.snapshot --confirm VM",
		"snapshot delete VM " + name + " --confirm VM", "clone VM " + a.newName() + pick(a, "", " --snapshot "+name),
	}
	others := slices.Concat(own, []string{
		"stop VM", "start VM", "reboot VM", "migrate VM", "migrate VM", "protect VM " + a.level(), "grow VM xvda 352K",
		"move-copy VM --from VM.second --to VM.spare", "backup VM --to " + backupDestination, "forget VM --confirm VM --force",
		"config VM --restart --add-disk " + a.newDisk() + "=128K",
	})
	commands := []string{pick(a, own...), pick(a, others...)}
	if a.chance(0.3) {
		slices.Reverse(commands)
	}
	a.add("busy VM 300ms\nany$ %s &", commands[0])
	a.wait(time.Millisecond, 500*time.Millisecond)
	a.add("any$ %s &\nfinish", commands[1])
	a.stopped[a.vm] = true
}
