package daemon

import (
	"context"
	"sync"
	"time"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
)

// vmProgress is the part of a VM's status that only the host which runs it knows.
type vmProgress struct {
	Name     string      `json:"name"`
	Revision string      `json:"revision"`
	State    v1.VM_State `json:"state"`

	Note           string  `json:"note,omitempty"`
	CopiedPercent  *uint32 `json:"copiedPercent,omitempty"`
	ReadyInSeconds *uint32 `json:"readyInSeconds,omitempty"`
}

// progressTime is how long a status waits for other hosts. One that has just failed must not hold it up.
const progressTime = 500 * time.Millisecond

// ownProgress returns the progress of the VMs that this host runs.
func (d *Daemon) ownProgress() (all []vmProgress) {
	s := d.status() // with the notes of alarms
	for _, v := range s.Vms {
		if v.RunsOn == s.By {
			all = append(all, vmProgress{v.Name, v.Revision, v.State, v.Note, v.CopiedPercent, v.ReadyInSeconds})
		}
	}
	return all
}

// addProgress completes a status with what the other hosts know of the VMs that they run. A host that answers late, or
// runs an older version, leaves its VMs as they are. It must not be called in the loop.
func (d *Daemon) addProgress(ctx context.Context, s *v1.StatusResponse) error {
	byHost := map[model.NodeID][]*v1.VM{}
	if err := d.inLoop(func() {
		for _, v := range s.Vms {
			if v.RunsOn != s.By && (v.State == v1.VM_ONE_COPY || hasBothDisks(v) && v.Level == model.LevelFT.String()) {
				host := d.findMember(v.RunsOn)
				byHost[host] = append(byHost[host], v)
			}
		}
	}); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, progressTime)
	defer cancel()
	var group sync.WaitGroup
	for host, vms := range byHost {
		group.Go(func() {
			r, err := d.question(ctx, host, question{Progress: true})
			if err != nil {
				return
			}
			for _, p := range r.Progress {
				for _, v := range vms {
					if v.Name == p.Name && v.Revision == p.Revision && v.State == p.State {
						v.Note, v.CopiedPercent, v.ReadyInSeconds = p.Note, p.CopiedPercent, p.ReadyInSeconds
					}
				}
			}
		})
	}
	group.Wait()
	return nil
}
