package protect

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"reflect"
	"slices"

	"holdfast/engine/model"
	"holdfast/xen/api/refusal"
	"holdfast/xen/core/node"
	"holdfast/xen/disk/claim"
	"holdfast/xen/hypervisor"
	"holdfast/xen/ops/manage/admission"
	"holdfast/xen/ops/manage/runner"
	"holdfast/xen/vm/guest"
	"holdfast/xen/vm/volume"
)

// PlanNewVM completes the plan that adds a guest to the pool. One that is running is taken in before the pool decides, and handed
// back if the pool refuses.
func (m *Commands) PlanNewVM(p *runner.Plan, r runner.Request, c *Candidate, hosts admission.Survey, imported bool) error {
	if err := m.checkCandidate(p, c, r.GetProtect().Boot); err != nil {
		return err
	}
	c.Spec.Definition.Disks = c.Disks
	definition, id := m.cfg.Toolstack.Complete(c.Spec), m.newVMID()
	p.EngineCommand.Kind, p.EngineCommand.VM, p.EngineCommand.Node = model.CommandCreate, id, m.node.Self()
	if err := SetDefinition(&p.EngineCommand, definition); err != nil {
		return m.Invalid(err)
	}
	if err := m.admission.AdmitNew(p, r, hosts, c.Spec, imported); err != nil {
		return err
	}
	if c.Disks != nil && !imported && !reflect.DeepEqual(c.staleSeen, m.StaleDisksHere()) {
		return runner.Refuse(model.CodeChanged, "The pool changed while the disks of "+p.VM+" were checked. Repeat the command.", p.Command)
	}
	if c.stale != "" && !r.Force {
		return runner.RefuseAs(refusal.StaleDisk, c.stale+" If you have restored that data, or want the disks as they are, repeat the command with --force.", "")
	}
	if why := m.cfg.Overrides.Outdated(&p.EngineCommand); why != "" && !imported && !r.Force {
		return runner.RefuseAs(refusal.StaleDisk, why+" If you have copied it back, or want the disks as they are, repeat the command with --force.", "")
	}
	p.Result = fmt.Sprintf("%s was added to the pool at level %v.", p.VM, p.EngineCommand.Level)
	p.Warning += m.DescribeInherited(p.VM)
	reserve := func(context.Context) error { return nil }
	if c.Disks != nil && !imported { // an import's files are reserved when they exist
		reserve = m.Reservation(id, definition, c.Disks.All())
	}
	if c.Domain == nil {
		p.AlsoPrepare(reserve)
		return nil
	}
	p.Begin = func(done func(error)) { m.cfg.Guests.TakeIn(id, definition, c.Domain, reserve, done) }
	p.Undo = func(done func()) { m.cfg.Guests.HandBack(id, done) }
	return nil
}

// checkCandidate refuses a guest that the pool cannot have at the plan's level. Without boot it has to run on this host: one that runs
// unprotected on another must not be started a second time.
func (m *Commands) checkCandidate(p *runner.Plan, c *Candidate, boot bool) error {
	self := m.node.SelfName()
	taken := m.RequireFreeName(p.VM, "Rename the VM in its configuration and with xl rename.")
	switch {
	case c.SpecErr != nil:
		return m.Invalid(c.SpecErr)
	case m.cfg.Hypervisor == nil:
		return runner.Refuse(model.CodeNotHere, self+" is the witness and runs no VMs. Run this command on the host of "+p.VM+".", "").Permanent()
	case taken != nil:
		return taken
	case slices.ContainsFunc(m.cfg.Guests.All(), func(v *guest.VM) bool { return v.Definition().Name == p.VM }):
		return runner.Refuse(model.CodeBusy, p.VM+" is being added to the pool or removed from it.", "holdfast status")
	case c.domainErr != nil:
		return runner.Refuse(model.CodeFailed, "The hypervisor does not respond: "+c.domainErr.Error(), "")
	case c.Domain == nil && !boot:
		return runner.Refuse(model.CodeNotHere, fmt.Sprintf("No VM %s is running on %s. Run this command on the VM's host. "+
			"If it is not running anywhere, add --boot to start it here.", p.VM, self), p.Command+" --boot").Permanent()
	case c.LevelErr != nil:
		return runner.Inadmissible(c.LevelErr)
	case c.autostartErr != nil:
		return runner.Refuse(model.CodeFailed, "The VMs that this host starts at boot cannot be listed: "+c.autostartErr.Error(), "")
	case c.autostart != "":
		return runner.Refuse(model.CodeInvalid, fmt.Sprintf("%s starts automatically when %s boots, even while it is running on its other host. "+
			"Turn that off: from now on the pool starts it.", p.VM, self), "rm "+c.autostart)
	case c.DisksErr != nil:
		return m.Invalid(c.DisksErr)
	}
	return nil
}

// SetDefinition has a command store a VM's definition, and tell the engine the size of its disks.
func SetDefinition(command *model.Command, definition hypervisor.Definition) error {
	text, err := json.Marshal(definition)
	command.Number, command.Data = node.DocumentDefinition, string(text)
	if err == nil && definition.Disks != nil {
		command.Disk, err = volume.Space(definition.Disks)
	}
	return err
}

// newVMID returns an ID that no VM has, or 0. Other members may choose one at the same moment, so each has IDs of its own, and
// takes the next one every time.
func (m *Commands) newVMID() model.VMID {
	const members = int(model.MaxNode) + 1
	const perMember = (math.MaxUint16 + 1) / members
	for range perMember {
		id := model.VMID(int(m.node.Self()) + m.vmIDsTried%perMember*members)
		m.vmIDsTried++
		_, defined := m.node.Definition(id)
		reserved := m.node.Pool().Rules().VM(id).Memory != 0 // for a VM that was not created after all; that takes up no memory
		_, claimed := m.cfg.Volumes.Claims().Find(func(c claim.Claim) bool { return c.VM == id && c.Exclusive() })
		remembered := claimed || m.cfg.Status.HasAlarm(id) || m.cfg.Overrides.Mentions(id)
		if !defined && !reserved && m.node.Pool().VM(id).Gen == 0 && m.cfg.Guests.Find(id) == nil && !remembered {
			return id
		}
	}
	return 0
}
