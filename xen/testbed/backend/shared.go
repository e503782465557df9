package backend

import (
	"errors"
	"slices"

	"holdfast/engine/model"
	"holdfast/faults"
	"holdfast/scenarios/script"
)

// The reasons why a script about shared storage cannot run.
var (
	errSharedDiskFault = errors.New("the daemon is not in the I/O path of a shared PV disk, and sees only the faults that hit its own probes")
	errSlowRecovery    = errors.New("the script cuts slow links for just under the failure detection time, and TCP needs longer to recover")
)

// supportsSharedFault returns why a fault cannot hit the shared VMs of a script, or nil.
func supportsSharedFault(s *script.Script, f *faults.Fault) error {
	shared := func(v script.VM) bool { return v.Shared && (f.VM == "" || f.VM == v.Name) }
	switch {
	case !slices.ContainsFunc(s.VMs, shared):
	case f.Kind.Class() == faults.ClassDisk && f.Kind != faults.StorageCut && f.VM != "":
		return errSharedDiskFault
	}
	return nil
}

// cutStorage cuts the member's path to a shared storage, or without a name to all of them, or restores it.
func (m *member) cutStorage(storage string, cut bool) {
	for _, name := range m.pool.script.Storages() {
		if storage == "" || storage == name {
			m.machine.CutStorage(name, cut)
		}
	}
}

// watchdogExpired resets the machine. Xen does not tell dom0 why it has restarted, so the backend gives that notice itself.
func (m *member) watchdogExpired() {
	if m.off {
		return
	}
	m.powerOff(faults.UnsyncedSeeded)
	m.powerOn()
	m.pool.observer.notice(m.id, model.Notice{Kind: model.NoticeReset, Node: m.identity.ID})
}
