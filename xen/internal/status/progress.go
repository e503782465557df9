package status

import (
	"context"
	"sync"
	"time"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/internal/cluster"
)

// Only the host that runs a VM knows how far its resync is, and what its protection costs. The other members ask it for each status.

// progressTimeout is how long a status waits for other hosts. One that has just failed must not hold it up.
const progressTimeout = 500 * time.Millisecond

// answerProgress adds the progress of this host's VMs to the reply to another member. It must not be called in the loop.
func (r *Reporter) answerProgress(_ context.Context, request *cluster.Request, reply *cluster.Reply) {
	if request.Progress {
		reply.Progress = r.Progress()
	}
}

// Progress returns what only this host knows about the VMs that it runs. It must not be called in the loop.
func (r *Reporter) Progress() (progress []cluster.Progress) {
	var s *v1.StatusResponse // the whole status, for the notes of alarms
	if r.node.Do(func() { s = r.view().status() }) != nil {
		return nil
	}
	for _, v := range s.Vms {
		if v.RunsOn == s.By {
			progress = append(progress, cluster.Progress{
				Name: v.Name, Revision: v.Revision, State: int32(v.State),
				Note: v.Note, CopiedPercent: v.CopiedPercent, ReadyInSeconds: v.ReadyInSeconds, Cost: costToWire(v.Cost),
				Checkpoints: checkpointsToWire(v.Checkpoints),
			})
		}
	}
	return progress
}

// remoteVMs returns, by host, the VMs of a status about which another host may know more.
func (r *Reporter) remoteVMs(s *v1.StatusResponse) map[model.NodeID][]*v1.VM {
	byHost := map[model.NodeID][]*v1.VM{}
	for _, v := range s.Vms {
		if v.RunsOn != s.By && (v.State == v1.VM_ONE_COPY || hasBothDisks(v) && v.Level == model.LevelFT.String()) {
			host := r.node.FindMember(v.RunsOn)
			byHost[host] = append(byHost[host], v)
		}
	}
	return byHost
}

// addProgress completes VMs with what their hosts know. A host that answers late, or runs an older release, leaves its VMs as they
// are. It must not be called in the loop.
func (r *Reporter) addProgress(ctx context.Context, byHost map[model.NodeID][]*v1.VM) {
	ctx, cancel := context.WithTimeout(ctx, progressTimeout)
	defer cancel()
	var calls sync.WaitGroup
	for host, vms := range byHost {
		calls.Go(func() {
			if reply, err := r.cfg.Cluster.Call(ctx, host, cluster.Request{Progress: true}); err == nil {
				mergeProgress(vms, reply.Progress)
			}
		})
	}
	calls.Wait()
}

// mergeProgress takes over what a host says about the VMs that it sees in the same revision and state as this member does.
func mergeProgress(vms []*v1.VM, reported []cluster.Progress) {
	for _, p := range reported {
		for _, v := range vms {
			if v.Name != p.Name || v.Revision != p.Revision {
				continue
			}
			if v.StartOrder != 0 && v1.VM_State(p.State) == v1.VM_STARTING { // that may take minutes, and the log does not show it
				v.State = v1.VM_STARTING
			}
			if v.State == v1.VM_State(p.State) {
				v.Note, v.CopiedPercent, v.ReadyInSeconds = p.Note, p.CopiedPercent, p.ReadyInSeconds
				v.Cost, v.Checkpoints = costFromWire(p.Cost), checkpointsFromWire(p.Checkpoints)
			}
		}
	}
}
