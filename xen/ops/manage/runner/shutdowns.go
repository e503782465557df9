package runner

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/core/events"
	"holdfast/xen/core/todo"
	"holdfast/xen/pool/cluster"
	"holdfast/xen/vm/guest"
)

// Many commands wait for guests to shut down. This file has what they all say about one that takes too long, or has lost its power.

const (
	methodForcedOff = "manage.forced-off"
	// forcedOffTimeout keeps a host that has just failed from holding up an answer.
	forcedOffTimeout = time.Second
)

// shutsDownVM reports whether a command may shut its VM down, and boot it again, before it is answered. stop and a restart learn of
// the guest's end from its host, because the VM is off then.
func shutsDownVM(r *v1.DoRequest) bool {
	return r.GetMigrate() != nil || r.GetFailBack() != nil || r.GetRevertSnapshot() != nil || r.GetRestoreBackup() != nil
}

// emptiesHosts reports whether a command may shut down any guest of its member, or of the pool, after it is answered.
func emptiesHosts(r *v1.DoRequest) bool {
	return r.GetMaintain() != nil || r.GetLeave() != nil || r.GetPowerDown() != nil && !r.GetPowerDown().Cancel
}

// awaitsVMShutdown reports whether a command cannot end while the guest of its VM is shutting down.
func awaitsVMShutdown(r *v1.DoRequest) bool {
	needsItOff := r.GetStop() != nil || r.GetStart() != nil || r.GetForget() != nil || r.GetDeleteVm() != nil
	return shutsDownVM(r) || needsItOff || r.GetConfigure().GetRestart()
}

// shutdownWait says for which guests' shutdowns an operation waits. It outlives the operation's request and plan.
type shutdownWait struct {
	since time.Time

	vm      string        // for the guest of this VM
	hosts   model.NodeSet // for all guests of these hosts
	rollout bool          // for those of the member whose turn it is

	forcedOff map[string]guest.PowerCut // the VMs whose guests have been powered off since, as far as their hosts have said
}

func (m *Core) shutdownWaitOf(r *v1.DoRequest, p *Plan) shutdownWait {
	w := shutdownWait{since: time.Now(), rollout: beginsRollout(r), forcedOff: map[string]guest.PowerCut{}}
	switch {
	case awaitsVMShutdown(r):
		w.vm = p.VM
	case emptiesHosts(r) && p.Member != "":
		w.hosts = model.Nodes(p.EngineCommand.Node) & m.node.Members().Hosts
	case emptiesHosts(r):
		w.hosts = m.node.Members().Hosts
	}
	return w
}

// overdueAnswer returns the answer of an operation that waits for a guest which does not shut down, or nil.
func (m *Runner) overdueAnswer(op *Operation) *v1.DoResponse {
	c := m.node.Pool().VM(m.node.FindVM(op.shutdowns.vm))
	text := m.cfg.Status.OverdueShutdown(&c)
	if text == "" {
		return nil
	}
	answer := accepted(text)
	answer.Code = todo.ShutdownOverdue.Code
	return op.label(answer)
}

// withShutdowns adds to the progress of an operation which guests hold it up, or to its outcome which have lost their power.
func (m *Core) withShutdowns(progress *v1.Operation, w *shutdownWait, status *v1.StatusResponse) *v1.Operation {
	if progress.State != v1.Operation_RUNNING {
		progress.Text += w.describeForcedOff()
		return progress
	}
	turns := status.Rollout.GetRemaining()
	for _, item := range status.ToDoItems {
		ofTurn := w.rollout && len(turns) > 0 && turns[0] == item.Member
		awaited := item.Vm == w.vm || w.hosts.Has(m.node.FindMember(item.Member)) || ofTurn
		if !todo.Is(item, todo.ShutdownOverdue) || !awaited {
			continue
		}
		progress.Code = item.Code
		if !strings.Contains(progress.Warning, item.Text) {
			progress.Warning = strings.TrimSpace(progress.Warning + "\n" + item.Text)
		}
	}
	return progress
}

// describeForcedOff returns a sentence, after a space, if guests have lost their power.
func (w *shutdownWait) describeForcedOff() string {
	var late, failed []string
	for _, vm := range slices.Sorted(maps.Keys(w.forcedOff)) {
		if w.forcedOff[vm].ShutdownFailed {
			failed = append(failed, vm)
		} else {
			late = append(late, vm)
		}
	}
	return events.ForcedOffNote(late) + events.ShutdownFailedNote(failed)
}

// noteForcedOff asks some hosts which of the guests that an operation waits for they have powered off. It must not be called in the loop.
func (m *Core) noteForcedOff(ctx context.Context, w *shutdownWait, hosts model.NodeSet) {
	ctx, cancel := context.WithTimeout(ctx, forcedOffTimeout)
	defer cancel()
	heard, _ := InLoop(m.node, m.Heard) // or the daemon ends
	var calls sync.WaitGroup
	for host := range (hosts & heard).All() {
		calls.Go(func() {
			forcedOff, err := cluster.Ask[struct{}, map[string]guest.PowerCut](ctx, m.cfg.Cluster, host, methodForcedOff, &struct{}{}, 0)
			if err != nil {
				return // that host's event still says so
			}
			_ = m.node.Do(func() { // or the daemon ends
				for vm, cut := range *forcedOff {
					if cut.Ago < time.Since(w.since) && (w.vm == "" || w.vm == vm) {
						w.forcedOff[vm] = cut
					}
				}
			})
		})
	}
	calls.Wait()
}

// answerForcedOff is the other side of noteForcedOff. It tells ages, because the members' clocks may differ.
func (m *Core) answerForcedOff(context.Context, model.NodeID, *struct{}) (*map[string]guest.PowerCut, error) {
	cuts, err := InLoop(m.node, m.cfg.Guests.ForcedOff)
	return &cuts, err
}

// concludeAfterShutdown is conclude for an operation that may have shut its VM down.
func (m *Runner) concludeAfterShutdown(op *Operation, answer *v1.DoResponse) {
	if !shutsDownVM(op.request) || op.shutdowns.vm == "" {
		m.conclude(op, answer)
		return
	}
	hosts := m.node.Members().Hosts
	m.outside(func(ctx context.Context) error {
		m.noteForcedOff(ctx, &op.shutdowns, hosts)
		return nil
	}, func(error) {
		note := op.shutdowns.describeForcedOff()
		clear(op.shutdowns.forcedOff) // the warning follows the outcome too
		answer.Text += note
		answer.Warning = strings.TrimSpace(answer.Warning + note)
		m.conclude(op, answer)
	})
}
