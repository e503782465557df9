package backup

import (
	"holdfast/engine/model"
	"holdfast/xen/core/node"
	"holdfast/xen/pool/policyfile"
)

// A scheduled snapshot is a job whose destination is policyfile.OnItsHosts. So a host takes one at a time, and it is due, retried and
// overdue like a backup. Its Record is a document of its own, which an earlier release leaves alone.

// kind is what tells the two schedules of a VM apart in the pool's log.
type kind struct {
	key      func(model.VMID) model.DocumentKey
	schedule func(p *policyfile.Policies, vm string) policyfile.Schedule
}

var (
	ofBackups   = kind{recordKey, (*policyfile.Policies).Schedule}
	ofSnapshots = kind{snapshotsKey, (*policyfile.Policies).SnapshotSchedule}
)

func snapshotsKey(vm model.VMID) model.DocumentKey {
	return model.DocumentKey{VM: vm, Number: node.DocumentSnapshotSchedule}
}

func (k kind) read(n node.Documents, vm model.VMID) (r Record) {
	n.Read(k.key(vm), &r)
	return r
}

// ReadSnapshots is like Read, for a VM's scheduled snapshots.
func ReadSnapshots(n node.Documents, vm model.VMID) Record { return ofSnapshots.read(n, vm) }

func (j *job) isSnapshot() bool { return j.To == policyfile.OnItsHosts }

func (j *job) kind() kind {
	if j.isSnapshot() {
		return ofSnapshots
	}
	return ofBackups
}

// produce takes a job's snapshot, or stores its backup.
func (s *Scheduler) produce(j *job) (result, error) {
	if !j.isSnapshot() {
		return s.store(j)
	}
	e, err := s.cfg.Snapshot(j.ctx, j.vm, j.progress)
	return result{instant: e.Time, bytes: e.Bytes, lost: e.Lost}, err
}
