package status

import (
	"cmp"
	"fmt"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/disk"
	"holdfast/xen/internal/guest"
)

// describeVM returns the state of one VM, without its alarms.
func (w *view) describeVM(c *pool.Config) *v1.VM {
	n, other := w.node, c.Homes.Other(c.Primary)
	v := &v1.VM{
		Name: n.VMName(c.VM), Level: c.Level.String(), RunsOn: n.MemberName(c.Primary), OtherCopy: n.MemberName(other),
		Revision: c.Gen.String(), RecoveryCopy: n.MemberName(c.Recovery), SharedDisk: c.Shared,
	}
	if definition, _ := n.Definition(c.VM); definition.Disks != nil {
		for _, d := range definition.Disks.All() {
			v.Disks = append(v.Disks, &v1.Disk{Name: d.Name, Bytes: uint64(d.Size)})
		}
	} else if definition.Shared != nil {
		for _, d := range definition.Shared.Disks {
			v.Disks = append(v.Disks, &v1.Disk{Name: d.Name, Bytes: uint64(d.Size)})
		}
	}
	_, v.ConfigPending = n.PendingConfig(c.VM)
	switch here := c.Primary == w.self; {
	case c.Off:
		w.describeOff(v, c)
	case w.pool.Retired(pool.Part{Component: model.ComponentVM, VM: c.VM}):
		v.State, v.Note = v1.VM_OUT_OF_SERVICE, "failed too often: repair it, then run holdfast clear"
	case !w.heard.Has(c.Primary):
		v.State, v.Note = v1.VM_NOT_KNOWN, fmt.Sprintf("%s cannot reach %s", n.SelfName(), v.RunsOn)
		if w.waitsForHost(c) {
			w.onlyCopy[v.Name], v.Note = v.RunsOn, fmt.Sprintf("waiting for %s, which is unreachable", v.RunsOn)
		}
	case c.Shared:
		w.describeShared(v, c)
	case here && !n.Runs(c.VM):
		v.State, v.Note = v1.VM_STARTING, "is starting on "+v.RunsOn
	case c.Level == model.LevelNone:
		v.State, v.Note = v1.VM_UNPROTECTED, "stops when its host fails"
	case here && !c.Exposed() && !w.heard.Has(other):
		v.State = v1.VM_STANDS_STILL
		v.Note = fmt.Sprintf("%s is unreachable, and continuing without it needs quorum", v.OtherCopy)
	case c.Exposed() || c.InSync != c.Homes || !w.heard.Has(other):
		w.describeOneCopy(v, c)
	case c.DiskOnly:
		w.describeUpgrading(v, c)
	default:
		w.describeRedundant(v, c)
	}
	w.addCost(v, c)
	w.addCheckpointMethod(v, c)
	w.addStartOrder(v, c.VM)
	return v
}

// waitsForHost reports whether a VM can run nowhere until its host is heard again.
func (w *view) waitsForHost(c *pool.Config) bool {
	others := c.InSync.Without(c.Primary) & w.heard
	return w.quorum && !w.reached.Has(c.Primary) && !c.Shared && (c.Level == model.LevelNone || others.Empty())
}

// describeOff describes a VM that is switched off, or is shutting down.
func (w *view) describeOff(v *v1.VM, c *pool.Config) {
	primary, _ := w.cfg.Inventory.Home(c, c.Primary)
	v.State, v.Note, v.ForcedOff = v1.VM_OFF, "switched off: "+api.Command("start", v.Name), primary.Forced
	if c.Primary == w.self && w.node.Runs(c.VM) || !w.cfg.Inventory.Unsettled(c).Empty() {
		v.Ending, v.Note = true, "is shutting down"
	}
	v.Note = cmp.Or(w.DescribeCheck(c), v.Note)
	w.addRestore(v, c)
}

// DescribeCheck says how far the hosts of a VM that is off are with the disk checks that a start waits for. It returns "" if there
// are none.
func (r *Reporter) DescribeCheck(c *pool.Config) string {
	size := int64(c.Disk.Extents) * int64(c.Disk.ExtentSectors) * disk.Sector
	if !c.Off || size == 0 {
		return ""
	}
	for host := range c.Homes.All() {
		if home, _ := r.cfg.Inventory.Home(c, host); home.Checking && home.Checked > 0 {
			return fmt.Sprintf("%s is checking its copy for changes from dom0: %d %%", r.node.MemberName(host), 100*home.Checked/size)
		}
	}
	return ""
}

// describeOneCopy says why a VM has only one copy.
func (w *view) describeOneCopy(v *v1.VM, c *pool.Config) {
	other := c.Homes.Other(c.Primary)
	behind := other
	v.State, w.onlyCopy[v.Name] = v1.VM_ONE_COPY, v.RunsOn
	if c.InSync == model.Nodes(other) { // its I/O is redirected to the other host's copy
		w.onlyCopy[v.Name], behind = v.OtherCopy, c.Primary
	}
	switch g, name := w.guestState(c.VM), w.node.MemberName(behind); {
	case other == model.NoNode:
		v.Note = "failed over to its recovery host"
	case !w.heard.Has(other):
		v.Note = v.OtherCopy + " is unreachable; resync starts when it returns"
	case w.pool.Retired(pool.Part{Component: model.ComponentDisk, Node: behind, VM: c.VM}):
		v.Note = fmt.Sprintf("the disk on %s failed too often: repair it, then run holdfast clear", name)
	case w.cfg.Inventory.Broken(behind)[v.Name] != "":
		v.Note = fmt.Sprintf("the copy on %s cannot be used", name)
	case c.Level == model.LevelFT && g.SuspendTimedOut:
		v.Note = suspendNote
	default:
		v.Note = cmp.Or(memoryCopyNote(g), "resync to "+name+" in progress, no action needed")
		w.resyncing[v.Name] = !g.Overflowed
		w.addResyncProgress(v, c.VM)
	}
}

// describeUpgrading describes a VM whose level was raised to ft, and whose memory is not on its other host yet.
func (w *view) describeUpgrading(v *v1.VM, c *pool.Config) {
	v.State, v.NeedsMajority = v1.VM_UPGRADING, w.quorumNeedsHomes(c)
	v.Note = fmt.Sprintf("protected as at level ha until %s has its memory", v.OtherCopy)
	g := w.guestState(c.VM)
	if g.SuspendTimedOut {
		v.Note += "; " + suspendNote
	}
	if note := memoryCopyNote(g); note != "" {
		v.Note += "; " + note
	}
	w.addResyncProgress(v, c.VM)
}

// describeRedundant describes a VM with two complete copies: how far their scrub is, and whose disk returned corrupt data.
func (w *view) describeRedundant(v *v1.VM, c *pool.Config) {
	v.State, v.NeedsMajority = v1.VM_REDUNDANT, w.quorumNeedsHomes(c)
	if w.guestState(c.VM).Throttled {
		v.Note = "throttled: it changes its memory faster than checkpoints can carry it"
	}
	done, corruptHere, corruptThere, scrubbing := w.node.Compared(c.VM)
	if !scrubbing || c.Disk.Extents == 0 {
		return
	}
	v.ComparedPercent = new(uint32(100 * done / int(c.Disk.Extents)))
	switch {
	case corruptHere > 0 && corruptThere > 0:
		v.Note = "both disks returned corrupt data: see holdfast events"
	case corruptHere > 0:
		v.Note = fmt.Sprintf("the disk on %s returned corrupt data: see holdfast events", v.RunsOn)
	case corruptThere > 0:
		v.Note = fmt.Sprintf("the disk on %s returned corrupt data: see holdfast events", v.OtherCopy)
	}
}

// quorumNeedsHomes reports whether the pool loses its quorum with either host of a VM.
func (w *view) quorumNeedsHomes(c *pool.Config) bool {
	return !w.node.DecidesWithout(c.Primary) || !w.node.DecidesWithout(c.Homes.Other(c.Primary))
}

const suspendNote = "it does not suspend for checkpoints: see holdfast events"

// memoryCopyNote says what slows down the copy of a guest's memory, if anything does.
func memoryCopyNote(g guest.State) string {
	switch {
	case g.Overflowed:
		return "a checkpoint did not fit into dom0's memory: see holdfast events"
	case g.Throttled:
		return "throttled, so that the copy of its memory can finish"
	}
	return ""
}

// guestState returns the state of a VM on this host, which is zero if the host has nothing of it.
func (r *Reporter) guestState(id model.VMID) guest.State {
	if v := r.cfg.Guests.Find(id); v != nil {
		return v.State()
	}
	return guest.State{}
}

// ResyncPercent returns how far this host is with making a VM's second copy: of its disks first, then of its memory.
func (r *Reporter) ResyncPercent(id model.VMID) (percent uint32, running bool) {
	if total, left := r.node.Resync(id); total > 1 && left > 0 {
		return uint32(100 * (total - left) / total), true
	}
	g := r.guestState(id)
	return g.CopyPercent, g.Copying
}

func (r *Reporter) addResyncProgress(v *v1.VM, id model.VMID) {
	if percent, running := r.ResyncPercent(id); running {
		v.CopiedPercent = &percent
	}
	if seconds := uint32(r.guestState(id).CopyRemaining / time.Second); seconds > 0 {
		v.ReadyInSeconds = &seconds
	}
}

// hasBothDisks reports whether a VM runs, and could at least be booted on its other host.
func hasBothDisks(v *v1.VM) bool { return v.State == v1.VM_REDUNDANT || v.State == v1.VM_UPGRADING }
