package manage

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
	"holdfast/xen/vm/guest"
	"holdfast/xen/vm/volume"
)

// planNewVM completes the plan that adds a guest to the pool. One that is running is taken in before the pool decides, and handed
// back if the pool refuses.
func (m *protectCommands) planNewVM(p *plan, r request, c *candidate, hosts survey, imported bool) error {
	if err := m.checkCandidate(p, c, r.GetProtect().Boot); err != nil {
		return err
	}
	c.spec.Definition.Disks = c.disks
	definition, id := m.cfg.Toolstack.Complete(c.spec), m.newVMID()
	p.engineCommand.Kind, p.engineCommand.VM, p.engineCommand.Node = model.CommandCreate, id, m.node.Self()
	if err := setDefinition(&p.engineCommand, definition); err != nil {
		return m.invalid(err)
	}
	if err := m.admission.admitNew(p, r, hosts, c.spec, imported); err != nil {
		return err
	}
	if c.disks != nil && !imported && !reflect.DeepEqual(c.staleSeen, m.staleDisksHere()) {
		return refuse(model.CodeChanged, "The pool changed while the disks of "+p.vm+" were checked. Repeat the command.", p.command)
	}
	if c.stale != "" && !r.Force {
		return refuseAs(refusal.StaleDisk, c.stale+" If you have restored that data, or want the disks as they are, repeat the command with --force.", "")
	}
	if why := m.cfg.Overrides.Outdated(&p.engineCommand); why != "" && !imported && !r.Force {
		return refuseAs(refusal.StaleDisk, why+" If you have copied it back, or want the disks as they are, repeat the command with --force.", "")
	}
	p.result = fmt.Sprintf("%s was added to the pool at level %v.", p.vm, p.engineCommand.Level)
	p.warning += m.describeInherited(p.vm)
	reserve := func(context.Context) error { return nil }
	if c.disks != nil && !imported { // an import's files are reserved when they exist
		reserve = m.reservation(id, definition, c.disks.All())
	}
	if c.domain == nil {
		p.alsoPrepare(reserve)
		return nil
	}
	p.begin = func(done func(error)) { m.cfg.Guests.TakeIn(id, definition, c.domain, reserve, done) }
	p.undo = func(done func()) { m.cfg.Guests.HandBack(id, done) }
	return nil
}

// checkCandidate refuses a guest that the pool cannot have at the plan's level. Without boot it has to run on this host: one that runs
// unprotected on another must not be started a second time.
func (m *protectCommands) checkCandidate(p *plan, c *candidate, boot bool) error {
	self := m.node.SelfName()
	taken := m.requireFreeName(p.vm, "Rename the VM in its configuration and with xl rename.")
	switch {
	case c.specErr != nil:
		return m.invalid(c.specErr)
	case m.cfg.Hypervisor == nil:
		return refuse(model.CodeNotHere, self+" is the witness and runs no VMs. Run this command on the host of "+p.vm+".", "").permanent()
	case taken != nil:
		return taken
	case slices.ContainsFunc(m.cfg.Guests.All(), func(v *guest.VM) bool { return v.Definition().Name == p.vm }):
		return refuse(model.CodeBusy, p.vm+" is being added to the pool or removed from it.", "holdfast status")
	case c.domainErr != nil:
		return refuse(model.CodeFailed, "The hypervisor does not respond: "+c.domainErr.Error(), "")
	case c.domain == nil && !boot:
		return refuse(model.CodeNotHere, fmt.Sprintf("No VM %s is running on %s. Run this command on the VM's host. "+
			"If it is not running anywhere, add --boot to start it here.", p.vm, self), p.command+" --boot").permanent()
	case c.levelErr != nil:
		return inadmissible(c.levelErr)
	case c.autostartErr != nil:
		return refuse(model.CodeFailed, "The VMs that this host starts at boot cannot be listed: "+c.autostartErr.Error(), "")
	case c.autostart != "":
		return refuse(model.CodeInvalid, fmt.Sprintf("%s starts automatically when %s boots, even while it is running on its other host. "+
			"Turn that off: from now on the pool starts it.", p.vm, self), "rm "+c.autostart)
	case c.disksErr != nil:
		return m.invalid(c.disksErr)
	}
	return nil
}

// setDefinition has a command store a VM's definition, and tell the engine the size of its disks.
func setDefinition(command *model.Command, definition hypervisor.Definition) error {
	text, err := json.Marshal(definition)
	command.Number, command.Data = node.DocumentDefinition, string(text)
	if err == nil && definition.Disks != nil {
		command.Disk, err = volume.Space(definition.Disks)
	}
	return err
}

// newVMID returns an ID that no VM has, or 0. Other members may choose one at the same moment, so each has IDs of its own, and
// takes the next one every time.
func (m *protectCommands) newVMID() model.VMID {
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
