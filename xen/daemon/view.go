package daemon

import (
	"fmt"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"holdfast/engine"
	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
)

// view is the pool at one moment, as this member knows it. It lives within one call of the loop.
type view struct {
	d       *Daemon
	self    model.NodeID
	state   *pool.State
	members pool.Members
	others  []engine.Sight
	heard   model.NodeSet // this member too
	reached model.NodeSet // they, and whom they hear
	decides bool
	only    map[string]string // VMs with one copy, and the host that has it
}

func (d *Daemon) look() *view {
	w := &view{
		d: d, self: d.cfg.Engine.ID, state: d.node.Pool(), members: d.node.Pool().Members(), others: d.node.Others(), decides: d.node.Decides(),
		heard: model.Nodes(d.cfg.Engine.ID), only: map[string]string{},
	}
	for _, o := range w.others {
		if o.Heard {
			w.heard = w.heard.With(o.ID)
			w.reached |= o.Hears
		}
	}
	w.reached |= w.heard
	return w
}

// status returns the answer to the operators' first question, and all that it rests on.
func (d *Daemon) status() *v1.StatusResponse {
	w := d.look()
	s := &v1.StatusResponse{
		Pool: d.cfg.Pool, By: d.memberName(w.self), AsOf: timestamppb.New(time.Now()), Majority: w.decides, Cursor: d.operators.events.cursor(),
	}
	for i := range w.state.VMs() {
		s.Vms = append(s.Vms, w.vm(&w.state.VMs()[i]))
	}
	for rest := w.members.All(); !rest.Empty(); rest = rest.Without(rest.First()) {
		s.Members = append(s.Members, w.member(rest.First()))
	}
	s.Summary, s.Redundant = w.summary(s.Vms)
	s.ToDo = w.toDo(s)
	w.addStaleCopies(s)
	w.addAlarms(s)
	w.addSplits(s)
	return s
}

// vm describes one VM.
func (w *view) vm(c *pool.Config) *v1.VM {
	other := c.Homes.Other(c.Primary)
	v := &v1.VM{
		Name: w.d.vmName(c.VM), Level: c.Level.String(), RunsOn: w.d.memberName(c.Primary), OtherCopy: w.d.memberName(other),
		Revision: c.Gen.String(), RecoveryCopy: w.d.memberName(c.Recovery), SharedDisk: c.Shared,
	}
	if definition, _ := w.d.definition(c.VM); definition.Disks != nil {
		for _, d := range definition.Disks.All() {
			v.Disks = append(v.Disks, &v1.Disk{Name: d.Name, Bytes: uint64(d.Size)})
		}
	}
	switch here := c.Primary == w.self; {
	case c.Off && here && w.d.node.Runs(c.VM):
		v.State, v.Note, v.Ending = v1.VM_OFF, "is just being switched off", true
	case c.Off:
		v.State, v.Note = v1.VM_OFF, "switched off: "+api.Command("start", v.Name)
	case w.state.Retired(pool.Part{Component: model.ComponentVM, VM: c.VM}):
		v.State, v.Note = v1.VM_OUT_OF_SERVICE, "it failed too often: mend it, then holdfast clear"
	case !w.heard.Has(c.Primary):
		v.State, v.Note = v1.VM_NOT_KNOWN, fmt.Sprintf("%s does not hear %s", w.d.memberName(w.self), v.RunsOn)
		if w.waits(c) {
			w.only[v.Name], v.Note = v.RunsOn, fmt.Sprintf("waits for %s, which nobody hears", v.RunsOn)
		}
	case here && !w.d.node.Runs(c.VM):
		v.State, v.Note = v1.VM_STARTING, "is being started on "+v.RunsOn
	case c.Level == model.LevelNone:
		v.State, v.Note = v1.VM_UNPROTECTED, "stops when its host fails"
	case here && !c.Exposed() && !c.Shared && !w.heard.Has(other):
		v.State = v1.VM_STANDS_STILL
		v.Note = fmt.Sprintf("%s is silent, and nobody may go on alone without a majority", v.OtherCopy)
	case c.Exposed() || c.InSync != c.Homes || !w.heard.Has(other):
		v.State = v1.VM_ONE_COPY
		w.explainCopy(v, c, other)
	case c.DiskOnly:
		w.explainUpgrade(v, c, other)
	default:
		v.State = v1.VM_REDUNDANT
		v.NeedsMajority = !w.d.node.DecidesWithout(c.Primary) || !w.d.node.DecidesWithout(other)
		v.Note = w.d.checkpointNote(c.VM, true)
		w.explainComparison(v, c)
	}
	return v
}

// waits reports whether a VM can run nowhere until its host is heard again.
func (w *view) waits(c *pool.Config) bool {
	others := c.InSync.Without(c.Primary) & w.heard
	return w.decides && !w.reached.Has(c.Primary) && !c.Shared && (c.Level == model.LevelNone || others.Empty())
}

// explainComparison says how far both copies of the disk are compared, and whose disk returned wrong data.
func (w *view) explainComparison(v *v1.VM, c *pool.Config) {
	done, here, there, compares := w.d.node.Compared(c.VM)
	if !compares || c.Disk.Extents == 0 {
		return
	}
	percent := uint32(100 * done / int(c.Disk.Extents))
	v.ComparedPercent = &percent
	switch {
	case here > 0 && there > 0:
		v.Note = "both disks returned wrong data: holdfast events"
	case here > 0:
		v.Note = fmt.Sprintf("the disk on %s returned wrong data: holdfast events", v.RunsOn)
	case there > 0:
		v.Note = fmt.Sprintf("the disk on %s returned wrong data: holdfast events", v.OtherCopy)
	}
}

// explainCopy says why a VM has one copy only.
func (w *view) explainCopy(v *v1.VM, c *pool.Config, other model.NodeID) {
	lacks := other
	if w.only[v.Name] = v.RunsOn; c.InSync == model.Nodes(other) { // it runs by way of the other host's copy
		w.only[v.Name], lacks = v.OtherCopy, c.Primary
	}
	switch {
	case other == model.NoNode:
		v.Note = "runs on its recovery copy"
	case !w.heard.Has(other):
		v.Note = v.OtherCopy + " is silent; the copy is mended when it is back"
	case w.state.Retired(pool.Part{Component: model.ComponentDisk, Node: lacks, VM: c.VM}):
		v.Note = fmt.Sprintf("the disk on %s failed too often: mend it, then holdfast clear", w.d.memberName(lacks))
	case w.d.broken(lacks)[v.Name] != "":
		v.Note = fmt.Sprintf("the copy on %s cannot be used", w.d.memberName(lacks))
	case c.Level == model.LevelFT && w.d.restless(c.VM):
		v.Note = "it does not stand still for a checkpoint: holdfast events"
	default:
		v.Note = w.d.memberName(lacks) + " is being brought up to date, nothing to do"
		if note := w.d.checkpointNote(c.VM, false); note != "" {
			v.Note = note
		}
		if percent, underWay := w.d.copied(c.VM); underWay {
			v.CopiedPercent = &percent
		}
		if i := w.d.vms[c.VM]; i != nil && i.instance != nil {
			if rest := uint32(i.instance.source.copying.rest() / time.Second); rest > 0 {
				v.ReadyInSeconds = &rest
			}
		}
	}
}

// restless reports whether the guest runs here and did not stand still for its newest checkpoint.
func (d *Daemon) restless(id model.VMID) bool {
	v := d.vms[id]
	return v != nil && v.instance != nil && v.instance.restless
}

// copied returns how much of a VM's second copy is made, if this host is just making it: of its disk first, then of its memory.
func (d *Daemon) copied(id model.VMID) (percent uint32, underWay bool) {
	if total, left := d.node.Resync(id); total > 1 && left > 0 {
		return uint32(100 * (total - left) / total), true
	}
	if v := d.vms[id]; v != nil && v.instance != nil {
		return v.instance.source.copying.percent()
	}
	return 0, false
}

// member describes one member.
func (w *view) member(id model.NodeID) *v1.Member {
	has := w.d.around.machines[id]
	m := &v1.Member{Name: w.d.memberName(id), Role: "host", State: v1.Member_WELL, MemoryBytes: has.Memory, FreeBytes: has.Free, Version: has.version}
	if id == w.members.Witness {
		m.Role = "witness"
	}
	if id == w.self {
		m.Protocol, m.Version = uint32(model.NewestProtocol()), w.d.cfg.Version
	}
	for _, o := range w.others {
		if o.ID != id {
			continue
		}
		m.Protocol = uint32(o.Protocol)
		for l := range model.Link(model.NumLinks) {
			if o.Links&(1<<l) != 0 && w.d.linked(id, l) {
				m.Links = append(m.Links, &v1.Link{Name: l.String(), Up: o.Up&(1<<l) != 0})
			}
		}
	}
	switch {
	case !w.heard.Has(id):
		m.State = v1.Member_SILENT
	case w.members.Maintenance.Has(id):
		m.State = v1.Member_MAINTENANCE
	case w.members.Leaving.Has(id):
		m.State = v1.Member_LEAVING
	}
	m.Clones = w.clones(id)
	for _, h := range w.state.Parts() {
		if h.Retired && h.Node == id {
			m.OutOfService = append(m.OutOfService, w.part(h.Part))
		}
	}
	return m
}

// linked reports whether both ends of a network have an address on it.
func (d *Daemon) linked(id model.NodeID, l model.Link) bool {
	return d.member(id).Addresses[l] != "" && d.member(d.cfg.Engine.ID).Addresses[l] != ""
}

// part names a component for people.
func (w *view) part(p pool.Part) string {
	switch p.Component {
	case model.ComponentNIC:
		return "guest network"
	case model.ComponentDisk:
		return "disk of " + w.d.vmName(p.VM)
	case model.ComponentVM:
		return w.d.vmName(p.VM)
	}
	return "host"
}
