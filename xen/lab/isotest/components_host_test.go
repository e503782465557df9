package isotest

import (
	"crypto/rand"
	"encoding/binary"
	"slices"

	"github.com/stretchr/testify/require"
)

const (
	copiesDiskFailed  = "COPIES_DISK_FAILED"
	systemDiskFailed  = "SYSTEM_DISK_FAILED"
	deviceModelFailed = "DEVICE_MODEL_FAILED"
	toolstackFailed   = "TOOLSTACK_FAILED"
)

// expectMirroredWrite checks that a write of win, which sends no flushes, is in a host's copy once it is acknowledged.
func (r *trial) expectMirroredWrite(host *server) {
	text := rand.Text()[:8]
	require.NoError(r, win.write(r.Context(), binary.LittleEndian.Uint64([]byte(text))))
	host.run(r.T, "shopt -s nullglob; LC_ALL=C grep -rlF "+text+" /var/lib/holdfast/disks/{,.imported/}win*")
}

func writeCacheIsOff(r *trial) { r.expectMirroredWrite(r.second) }

// xenstoreHangsOnPrimary lets db continue on either host. It fails over if its QEMU is caught in a checkpoint.
func xenstoreHangsOnPrimary(r *trial) { r.hangXenstore(r.first) }

func xenstoreHangsOnSecondary(r *trial) {
	r.hangXenstore(r.second)
	r.expectNoAction()
}

func (r *trial) hangXenstore(host *server) {
	r.freeze(host, "pidof xenstored oxenstored")
	r.expectToDo(toDo{Code: toolstackFailed, Member: host.name}, r.first, r.second)
	r.expectService()
	r.repair()
}

func toolstackFails(r *trial) {
	r.first.run(r.T, "mount --bind /bin/false /usr/lib/xen-*/bin/xl")
	r.onRepair(func() { r.first.run(r.T, "umount --lazy /usr/lib/xen-*/bin/xl") })
	r.expectToDo(toDo{Code: toolstackFailed, Member: r.first.name})
	r.expectService()
	r.repair()
	r.expectNoAction()
}

// findDeviceModel returns a script that prints the process ID of the guest's QEMU.
func (g guest) findDeviceModel() string {
	return "xenstore-read /local/domain/$(xl domid " + g.name + ")/image/device-model-pid"
}

// deviceModelsExit kills the QEMU of the guests without PV drivers: db resumes on its secondary, and win is restarted.
func deviceModelsExit(r *trial) {
	primary, secondary := r.homes(db)
	primary.run(r.T, "kill -KILL $("+db.findDeviceModel()+")")
	r.expectOn(secondary, db)
	r.expectService()
	r.first.run(r.T, "kill -KILL $("+win.findDeviceModel()+")")
	r.expectService()
	r.reboots[win] = 1
}

// copiesDiskAndDeviceModelHang has two faults that take long to detect, so they share that time.
func copiesDiskAndDeviceModelHang(r *trial) {
	r.freeze(r.second, lin.findDeviceModel())
	r.hangDisk(r.second, copiesDisk)
	r.expectService()
	r.expectToDo(toDo{Code: copiesDiskFailed, Member: r.second.name})
	r.expectToDo(toDo{Code: deviceModelFailed, VM: lin.name})
	r.repair()
}

func copiesDiskFails(r *trial) {
	r.second.breakDisk(r.T, copiesDisk)
	r.onRepair(func() {
		r.second.unplug(r.T, copiesDisk)
		copiesDisk.plugInto(r.T, r.second)
	})
	r.expectToDo(toDo{Code: copiesDiskFailed, Member: r.second.name})
	r.expectService()
	r.repair()
}

// copiesDiskVanishes also empties the host for the repair. The disk returns under another name, if its old mount still holds the first.
func copiesDiskVanishes(r *trial) {
	r.unplug(r.first, copiesDisk)
	r.expectToDo(toDo{Code: copiesDiskFailed, Member: r.first.name}, r.first)
	r.expectOn(r.second, db)
	r.expectService()
	r.onRepair(func() { r.site.holdfast(r.T, "resume "+r.first.name) })
	r.site.holdfast(r.T, "maintain --when-ready "+r.first.name)
	r.expectOn(r.second, win)
	r.repair()
}

// systemDiskHangs silences a daemon, which cannot store its state. So its guests fail over, and it returns with its disk.
func systemDiskHangs(r *trial) {
	r.hangDisk(r.first, systemDisk)
	r.expectToDo(toDo{Code: "UNREACHABLE", Member: r.first.name})
	r.expectOn(r.second, db)
	r.expectOn(r.second, win)
	r.reboots[win] = 1
	r.expectService()
	r.repair()
	// Both logs are on that disk. journald loses the line that it is writing if its watchdog ends it meanwhile.
	r.first.run(r.T, "holdfast "+r.listEvents()+` | grep '"unwritable"' || `+
		"journalctl --boot --unit holdfastd --output cat | grep 'msg=unwritable'")
}

// faultsAroundReboots has the faults that only a reboot repairs, and those that are present at boot.
func faultsAroundReboots(r *trial) {
	host := r.second
	host.run(r.T, "kill -KILL $("+lin.findDeviceModel()+")")
	r.expectToDo(toDo{Code: deviceModelFailed, VM: lin.name})
	r.expectService() // through its PV drivers

	host.breakDisk(r.T, systemDisk)
	r.site.awaitStatus(r.T, "the system disk or its host counts as failed", func(p poolStatus) bool {
		return p.has(toDo{Code: systemDiskFailed, Member: host.name}) || p.has(toDo{Code: "UNREACHABLE", Member: host.name})
	})
	r.reboots[lin] = 1
	r.bootWithFewerFeatures(host)
	r.bootWithMoreFeatures(host)
}

// bootWithFewerFeatures also leaves out the uplink.
func (r *trial) bootWithFewerFeatures(host *server) {
	r.bootWithout(host, fewerFeatures, uplink)
	r.expectToDo(toDo{Code: guestNetworkDown, Member: host.name})
	r.undoFaults()
	r.site.awaitStatus(r.T, "the uplink works, and the disks are in sync", func(p poolStatus) bool {
		networkWorks := !p.has(toDo{Code: guestNetworkDown}) && !p.has(toDo{Code: linkDown})
		return networkWorks && p.vm(win).State == "REDUNDANT" && p.vm(lin).State == "REDUNDANT"
	})
	r.expectToDo(toDo{Code: "UNFIT_FOR_FT", VM: db.name}, host)
	refusal, err := r.site.onWitness(r.Context(), "migrate db --live").CombinedOutput()
	require.Error(r, err, "%s", refusal)
	require.Regexp(r, "CPU|processor", string(refusal))
	r.expectService()
}

// bootWithMoreFeatures also leaves out a link and the disk for copies.
func (r *trial) bootWithMoreFeatures(host *server) {
	r.bootWithout(host, moreFeatures, linkA1, copiesDisk)
	r.expectToDo(toDo{Code: copiesDiskFailed, Member: host.name}, host)
	r.expectToDo(toDo{Code: linkDown, Text: "a1"}, host)
	r.site.awaitStatus(r.T, host.name+" votes", func(p poolStatus) bool {
		return slices.Contains(p.Members, memberStatus{Name: host.name, State: "WELL", Vote: "VOTER"})
	})
	r.repair()
	r.site.migrate(r.T, lin, host)
}

// powerCut hits a host with guests at ft with and without PV drivers, and with win, which has just migrated there with its cache off.
// The clients stop at once, so that no later write hides a lost one.
func powerCut(r *trial) {
	r.site.migrate(r.T, db, r.second)
	r.site.migrate(r.T, win, r.second)
	// A VM has one copy until the resync after its migration.
	r.site.awaitStatus(r.T, "win is redundant on "+r.second.name, func(p poolStatus) bool {
		return p.vm(win).RunsOn == r.second.name && p.vm(win).State == "REDUNDANT"
	})
	r.expectMirroredWrite(r.first)
	r.site.holdfast(r.T, "protect lin ft --when-ready")
	r.site.awaitHealth(r.T)
	r.expectService()
	r.second.cutPower(r.T)
	r.reboots[win] = 1
}
