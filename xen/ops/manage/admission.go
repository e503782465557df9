package manage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"holdfast/engine/model"
	"holdfast/engine/policy"
	"holdfast/xen/base/units"
	"holdfast/xen/disk/device"
	"holdfast/xen/hypervisor"
	"holdfast/xen/pool/inventory"
	"holdfast/xen/vm/guestconfig"
)

// admission refuses to give a host a copy of a VM that it could not keep or run.
type admission struct{ *core }

// survey is what the hosts have reported about their capacity, and about what they lack for one guest. Hosts that did not answer
// are missing.
type survey map[model.NodeID]hypervisor.Machine

// missing returns those of some hosts that have not answered.
func (s survey) missing(hosts model.NodeSet) model.NodeSet {
	for id := range s {
		hosts = hosts.Without(id)
	}
	return hosts
}

// surveyAttempts is how often the hosts are asked while one that is heard has not answered. Its toolstack may be busy, or it may
// just have returned.
const surveyAttempts = 3

// survey asks the hosts about a VM. config counts only if the pool has none for it. It must not be called in the loop.
func (m *admission) survey(ctx context.Context, vm, config string) (survey, error) {
	stored, err := m.storedConfig(vm)
	if err != nil {
		return nil, err
	}
	if config = cmp.Or(stored, config); config == "" || len(config) > model.MaxDocument { // there can be no such VM, and the planner says so
		return survey{}, nil
	}
	return m.askHosts(ctx, config)
}

// askHosts asks the hosts about a guest with a configuration, or only about themselves. It must not be called in the loop.
func (m *admission) askHosts(ctx context.Context, config string) (survey, error) {
	s := survey{}
	for range surveyAttempts {
		maps.Copy(s, m.cfg.Inventory.Machines(ctx, config))
		heard, err := inLoop(m.node, func() model.NodeSet { return m.node.Pool().Members().Hosts & m.heard() })
		if err != nil {
			return nil, err
		}
		if s.missing(heard).Empty() {
			break
		}
	}
	return s, nil
}

// requireSurvey deals with the hosts that a plan needs and that could not be checked. One that is heard should have answered, so
// the command is refused for now. One that is down does not hold it up, and the answer says so.
func (m *admission) requireSurvey(p *plan, s survey, needed model.NodeSet) error {
	missing := s.missing(needed & m.node.Pool().Members().Hosts)
	if heard := missing & m.heard(); !heard.Empty() {
		return refuse(model.CodeNoAnswer, fmt.Sprintf("%s did not report its memory, disk space and networks, "+
			"so it is not known whether it can take %s. If this lasts, check that xl info works there.",
			m.node.MemberName(heard.First()), p.vm), p.command+" --when-ready")
	}
	for _, name := range m.node.MemberNames(missing) {
		p.warning += fmt.Sprintf(" %s is unreachable, so it was not checked whether it can take %s.", name, p.vm)
	}
	return nil
}

// admit refuses to have a host keep the second copy of a VM of the pool at a level, if it cannot.
func (m *admission) admit(p *plan, s survey, level model.Level, second model.NodeID) error {
	if err := m.admitByRules(p, s, level, second); err != nil {
		return err
	}
	return m.admitHosts(p, s, level, second)
}

// admitHosts is the part of admit that is about what the hosts have now.
func (m *admission) admitHosts(p *plan, s survey, level model.Level, second model.NodeID) error {
	definition, known := m.node.Definition(p.engineCommand.VM)
	if !known {
		return nil
	}
	c := m.node.Pool().VM(p.engineCommand.VM)
	spec, err := m.cfg.Toolstack.Parse(definition)
	if err == nil && level == c.Level {
		err = spec.CheckAgain(level)
	} else if err == nil {
		err = spec.Check(level)
	}
	if err == nil {
		err = checkHosts(spec, level, m.surveyed(s, c.Primary), m.surveyed(s, second))
	}
	if err == nil && !c.Homes.Has(second) {
		err = checkDiskSpace(spec, m.surveyed(s, second))
	}
	if err != nil {
		return inadmissible(err)
	}
	if level == model.LevelNone || level < c.Level { // it asks nothing more of any host
		return nil
	}
	return m.requireSurvey(p, s, model.Nodes(c.Primary, second))
}

// admitNew finds the host for the second copy of a new VM. The placement rules choose among the hosts that could take it, unless
// one is named. imported says that the guest has no other way to run, so that a host which is down or far away may have to do.
func (m *admission) admitNew(p *plan, r request, s survey, spec *guestconfig.Spec, imported bool) error {
	self, level, named := m.node.Self(), p.engineCommand.Level, r.GetProtect().Second
	others := m.node.Pool().Members().Hosts.Without(self)
	if named != "" {
		second := m.node.FindMember(named)
		if second == self {
			text := fmt.Sprintf("The first copy of %s is on %s, so --second has to name another host.", p.vm, named)
			return refuse(model.CodeInvalid, text, "").about(p.vm, named)
		}
		if !others.Has(second) {
			return m.unknownMember("host "+named, named, m.node.Pool().Members().Hosts)
		}
		others, p.engineCommand.Homes = model.Nodes(second), model.Nodes(self, second)
	}
	if err := m.requireGroupLevel(p.vm, level); err != nil {
		return err
	}
	able, objections := m.ableHosts(s, spec, level, others)
	if objections != "" && able.Empty() {
		return refuse(model.CodeInvalid, objections, "")
	}
	second, err := m.placeNew(p, s, spec, m.secondChoices(s, able, level, named != "", imported)...)
	if refusal, is := errors.AsType[answerError](err); is {
		refusal.answer.Text = strings.TrimSpace(refusal.answer.Text + " " + objections)
		return refusal
	}
	able = cmp.Or(able&^s.missing(able), able) // the engine must not choose a host that was not checked
	// Otherwise the engine chooses, and chooses again if another VM takes the room first. It checks only given homes in advance.
	if !able.Empty() && (able != others || imported || r.DryRun) {
		able = model.Nodes(cmp.Or(second, able.First()))
		p.engineCommand.Homes = able.With(self)
	}
	if level == model.LevelNone {
		return nil
	}
	return m.requireSurvey(p, s, able.With(self))
}

// secondChoices returns the sets of hosts among which a new VM's second copy is placed, the preferred one first.
func (m *admission) secondChoices(s survey, able model.NodeSet, level model.Level, named, imported bool) []policy.Request {
	if named || !m.node.Decides() { // the refusal for a lack of quorum says more than one about the hosts that are not heard
		return []policy.Request{{Among: able, Named: named}}
	}
	up := able & m.heard()
	up = cmp.Or(up&^s.missing(up), up) // prefer those that were checked
	choices := []policy.Request{{Among: up}}
	if imported {
		choices = append(choices, policy.Request{Among: able})
	}
	if level == model.LevelNone && imported { // nothing is mirrored, so no write waits for a host that is far away
		choices = append(choices, policy.Request{Among: up, Named: true}, policy.Request{Among: able, Named: true})
	}
	return choices
}

// ableHosts returns those of some hosts that could keep the second copy of a guest on this one, and a sentence about each of the others.
func (m *admission) ableHosts(s survey, spec *guestconfig.Spec, level model.Level, hosts model.NodeSet) (model.NodeSet, string) {
	if level == model.LevelNone {
		return hosts, ""
	}
	var objections []string
	for id := range hosts.All() {
		second := m.surveyed(s, id)
		if err := cmp.Or(checkHosts(spec, level, m.surveyed(s, m.node.Self()), second), checkDiskSpace(spec, second)); err != nil {
			hosts, objections = hosts.Without(id), append(objections, err.Error()+".")
		}
	}
	return hosts, strings.Join(slices.Compact(objections), " ")
}

// inadmissible refuses a command with the error of a check. That begins with the name of a host or VM, so it is not capitalized.
func inadmissible(err error) error { return refuse(model.CodeInvalid, err.Error()+".", "") }

// host is one host as a survey found it. What is not known of it is no objection: see requireSurvey.
type host struct {
	hypervisor.Machine
	id       model.NodeID
	name     string
	answered bool
}

func (m *admission) surveyed(s survey, id model.NodeID) host {
	machine, answered := s[id]
	return host{machine, id, m.node.MemberName(id), answered}
}

// checkHosts returns why two hosts cannot protect a guest at a level, or nil.
func checkHosts(spec *guestconfig.Spec, level model.Level, primary, second host) error {
	if level == model.LevelNone {
		return nil
	}
	vm, both := spec.Definition.Name, []host{primary, second}
	for _, h := range both {
		if h.Balloons {
			return fmt.Errorf("%s balloons dom0 to make room for VMs, so toolstack commands wait for each other. "+
				"Set autoballoon=\"off\" in /etc/xen/xl.conf there, and dom0_mem= on Xen's command line", h.name)
		}
	}
	if second.Lacks != "" {
		return fmt.Errorf("%s could not boot %s: %s. Fix that on %[1]s, or choose another host", second.name, vm, second.Lacks)
	}
	for _, h := range both {
		if h.Unsupported != "" {
			return fmt.Errorf("%s cannot protect %s: %s", h.name, vm, h.Unsupported)
		}
	}
	if level != model.LevelFT {
		return nil
	}
	return checkTwin(spec, primary, second)
}

// checkTwin returns why the second host cannot keep the twin of a guest, or nil.
func checkTwin(spec *guestconfig.Spec, primary, second host) error {
	spec = spec.WithFeatures(primary.GuestFeatures)
	err := spec.CheckResume(guestconfig.Host{Name: primary.name, Release: primary.Release}, guestconfig.Host{Name: second.name, Release: second.Release})
	if err == nil && second.answered && second.Free < spec.MemoryNeeded() {
		err = fmt.Errorf("%s has %d MiB of free memory, and the copy of %s needs %d MiB. Stop a VM there, reduce its memory, or choose another host",
			second.name, second.Free>>20, spec.Definition.Name, spec.MemoryNeeded()>>20)
	}
	return err
}

// checkDiskSpace returns why a host has no room for new copies of a guest's disks, or nil.
func checkDiskSpace(spec *guestconfig.Spec, h host) error {
	if spec.Definition.Disks == nil || h.DiskRoom == nil {
		return nil
	}
	needed := inventory.DiskSpaceNeeded(spec.Definition.Disks, h.id)
	if device.Fits(needed, *h.DiskRoom) {
		return nil
	}
	return fmt.Errorf("%s has %s free for disks, and the copy of %s needs %s plus a reserve. "+
		"Free some space there, set a folder on a larger disk in holdfast.toml, or choose another host",
		h.name, units.Size(*h.DiskRoom), spec.Definition.Name, units.Size(needed))
}
