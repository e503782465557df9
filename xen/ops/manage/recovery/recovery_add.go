package recovery

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/base/units"
	"holdfast/xen/core/events"
	"holdfast/xen/core/node"
	"holdfast/xen/hypervisor"
	"holdfast/xen/ops/manage/admission"
	"holdfast/xen/ops/manage/runner"
	"holdfast/xen/pool/cluster"
	"holdfast/xen/vm/guestconfig"
)

const (
	defaultRecoveryTarget = 10 * time.Second
	maxRecoveryTarget     = 24 * time.Hour
	// minRecoveryBandwidth, in bits per second, also catches a number that was meant in another unit.
	minRecoveryBandwidth = 64_000
)

// bridgeName matches the names of Linux network devices that are also safe in a guest's configuration, with Open vSwitch's VLANs after them.
var bridgeName = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9_.-]{0,14}(\.[0-9]{1,4})?(:[0-9]{1,4})*$`)

// inspectAddRecovery asks the recovery host what it lacks for the guest, with the bridges that the guest will have there.
func (m *Commands) inspectAddRecovery(ctx context.Context, r runner.Request) (runner.Planner, error) {
	add := r.GetAddRecovery()
	if err := checkAddRecovery(add); err != nil {
		return runner.Failing(err), nil
	}
	var host model.NodeID
	var config string
	if err := m.node.Do(func() {
		c := m.node.Pool().VM(m.node.FindVM(add.Vm))
		definition, _ := m.node.Definition(c.VM)
		host = cmp.Or(m.node.FindMember(add.On), c.Recovery)
		if m.Heard().Has(host) && (host != c.Recovery || add.Bridges != nil) { // or nothing changes that the host could object to
			config = m.cfg.Toolstack.RenameBridges(definition, m.recoverySettings(&c, host, add).Bridges[host]).Config
		}
	}); err != nil {
		return nil, err
	}
	hosts := admission.Survey{}
	for attempt := 0; config != "" && len(hosts) == 0 && attempt < admission.SurveyAttempts; attempt++ {
		reply, err := m.cfg.Cluster.Call(ctx, host, cluster.Request{Machine: true, Guest: config, BridgesRenamed: true})
		if err == nil && reply.Machine != nil {
			hosts[host] = *reply.Machine
		}
	}
	return func(r runner.Request) (*runner.Plan, error) { return m.PlanAddRecovery(r, hosts) }, nil
}

// checkAddRecovery refuses values that are wrong in any pool.
func checkAddRecovery(add *v1.AddRecovery) error {
	invalid := func(format string, args ...any) error {
		return runner.Refuse(model.CodeInvalid, fmt.Sprintf(format, args...), "holdfast recovery add --help")
	}
	if add == nil {
		return invalid("The request names no VM.")
	}
	if target := time.Duration(add.GetTargetMs()) * time.Millisecond; add.TargetMs != nil && (target == 0 || target > maxRecoveryTarget) {
		return invalid("The recovery point objective must be from 1ms to 24h, not %v.", target)
	}
	if bits := add.GetBandwidthBitsPerSecond(); bits != 0 && bits < minRecoveryBandwidth {
		return invalid("The bandwidth must be at least %s, not %s.", units.BitRate(minRecoveryBandwidth), units.BitRate(bits))
	}
	for _, name := range slices.Sorted(maps.Values(add.Bridges.GetNames())) {
		if !bridgeName.MatchString(name) {
			return invalid("%q is not the name of a bridge: that has up to 15 letters, digits, dots, hyphens and underscores.", name)
		}
	}
	return nil
}

// mapsBridges reports whether a request decides which networks the guest is on.
func mapsBridges(r runner.Request) bool { return r.GetAddRecovery().GetBridges() != nil }

const addRecoveryImpact = "The clients of {vm} notice nothing: it never waits for its recovery copy. A first copy reads all of its disks."

// addRecoveryLine returns a request as it is typed.
func addRecoveryLine(r runner.Request) string {
	add := r.GetAddRecovery()
	words := []string{"recovery", "add", add.Vm}
	if add.On != "" {
		words = append(words, "--on", add.On)
	}
	if add.TargetMs != nil {
		words = append(words, "--rpo", (time.Duration(*add.TargetMs) * time.Millisecond).String())
	}
	switch bits := add.BandwidthBitsPerSecond; {
	case bits == nil:
	case *bits == 0:
		words = append(words, "--bandwidth", "none")
	default:
		words = append(words, "--bandwidth", units.BitRate(*bits))
	}
	names := add.Bridges.GetNames()
	for _, from := range slices.Sorted(maps.Keys(names)) {
		words = append(words, "--bridge", from+"="+names[from])
	}
	if add.Bridges != nil && len(names) == 0 {
		words = append(words, "--bridge", "none")
	}
	return api.Command(words...)
}

// PlanAddRecovery plans to give a VM a recovery copy, or to move or change the one that it has.
func (m *Commands) PlanAddRecovery(r runner.Request, hosts admission.Survey) (*runner.Plan, error) {
	add := r.GetAddRecovery()
	p, err := m.PlanForVM(model.CommandAddRecovery, "recovery", add.Vm)
	if err != nil {
		return nil, err
	}
	c := m.node.Pool().VM(p.EngineCommand.VM)
	p.Command = addRecoveryLine(r)
	if p.EngineCommand.Node, err = m.recoveryHost(p, &c, add); err != nil {
		return nil, err
	}
	if err := m.admitRecovery(p, &c, add.Bridges, hosts); err != nil {
		return nil, err
	}
	on := m.node.MemberName(p.EngineCommand.Node)
	p.EngineCommand.Target = cmp.Or(time.Duration(cmp.Or(add.GetTargetMs(), c.TargetMS))*time.Millisecond, defaultRecoveryTarget)
	p.Action = fmt.Sprintf("keep a recovery copy of %s on %s, at most %v old", p.VM, on, p.EngineCommand.Target)
	p.Result = fmt.Sprintf("%s has a recovery copy on %s, with a target of %v.", p.VM, on, p.EngineCommand.Target)
	if p.EngineCommand.Retain = movesRecoveryCopy(&c, p.EngineCommand.Node); p.EngineCommand.Retain {
		if err := m.guardOnlyReachable(p, &c); err != nil {
			return nil, err
		}
		p.Warning += fmt.Sprintf(" The recovery copy on %s gets no more writes, and is deleted once the new one is complete.", m.node.MemberName(c.Recovery))
	}

	key, settings := node.RecoverySettingsKey(c.VM), m.recoverySettings(&c, p.EngineCommand.Node, add)
	if c.Recovery == p.EngineCommand.Node && p.EngineCommand.Target.Milliseconds() == int64(c.TargetMS) {
		return p, m.Overwrite(r, p, key, settings)
	}
	if reflect.DeepEqual(settings, m.node.RecoverySettings(c.VM)) {
		return p, nil
	}
	p.Prepare = func(ctx context.Context) error { // first, so that no copy is ever sent without its limit or started without its bridges
		return m.node.Rewrite(ctx, func() (model.Command, error) { return m.node.Write(key, settings), nil })
	}
	return p, m.Precheck(p)
}

// movesRecoveryCopy reports whether a host is to take the recovery copy from another one.
func movesRecoveryCopy(c *pool.Config, to model.NodeID) bool {
	return c.Recovery != model.NoNode && to != c.Recovery && c.Former.Empty()
}

// recoveryHost returns the host that a request means, or why that cannot have the VM's recovery copy.
func (m *Commands) recoveryHost(p *runner.Plan, c *pool.Config, add *v1.AddRecovery) (host model.NodeID, err error) {
	if host = c.Recovery; add.On != "" {
		if host, err = m.FindHost(add.On); err != nil {
			return host, err
		}
	}
	switch {
	case host == model.NoNode:
		err = runner.Refuse(model.CodeInvalid, p.VM+" has no recovery copy yet. Name its host with --on.", p.Command+" --on HOST")
	case !c.Former.Empty() && add.On == "" && add.Bridges != nil: // it would be taken for the map of the host where the VM runs
		text := p.VM + " has failed over. Its bridges on the recovery host can be changed when it is back."
		err = runner.Refuse(model.CodeRecoveryCopy, text, api.Command("fail-back", p.VM))
	case c.Homes.Has(host):
		err = runner.Refuse(model.CodeRecoveryCopy, fmt.Sprintf("%s is a host of %s. A recovery copy needs a third host.", add.On, p.VM), "")
	case c.Shared:
		err = runner.Refuse(model.CodeSharedStorage, p.VM+" is on shared storage, which Holdfast does not copy. Use the storage's own replication.", "")
	case c.Level == model.LevelNone:
		err = runner.Refuse(model.CodeInvalid, p.VM+" has level none. Protect it first.", api.Command("protect", p.VM, "ha"))
	}
	return host, err
}

// recoverySettings returns the VM's settings with those of a request. A new copy inherits nothing from an earlier one.
func (m *Commands) recoverySettings(c *pool.Config, host model.NodeID, add *v1.AddRecovery) node.RecoverySettings {
	s := m.node.RecoverySettings(c.VM)
	if c.Recovery == model.NoNode {
		s = withoutRecoveryCopy(s, c)
	}
	if add.BandwidthBitsPerSecond != nil {
		s.BitsPerSecond = *add.BandwidthBitsPerSecond
	}
	if add.Bridges != nil {
		delete(s.Bridges, host)
	}
	if names := add.Bridges.GetNames(); len(names) > 0 {
		all := map[model.NodeID]map[string]string{host: names}
		maps.Copy(all, s.Bridges)
		s.Bridges = all
	}
	return s
}

// withoutRecoveryCopy returns the settings that outlive a recovery copy: the bridges of hosts that run the VM.
func withoutRecoveryCopy(s node.RecoverySettings, c *pool.Config) node.RecoverySettings {
	maps.DeleteFunc(s.Bridges, func(host model.NodeID, _ map[string]string) bool { return !c.Homes.Has(host) })
	return node.RecoverySettings{Bridges: s.Bridges}
}

// admitRecovery refuses a recovery host that could not keep the copy or boot the guest.
func (m *Commands) admitRecovery(p *runner.Plan, c *pool.Config, bridges *v1.BridgeMap, hosts admission.Survey) error {
	h, first := m.admission.Surveyed(hosts, p.EngineCommand.Node), p.EngineCommand.Node != c.Recovery
	if !first && bridges == nil {
		return nil
	}
	definition, _ := m.node.Definition(c.VM)
	spec, err := m.cfg.Toolstack.Parse(definition)
	if err == nil {
		err = cmp.Or(checkBridgeMap(spec, bridges.GetNames()), CheckRecoveryHost(spec, h))
	}
	if err == nil && !c.Hosts().Has(h.ID) { // any other host has the room already
		err = cmp.Or(checkHasDisks(definition), admission.CheckDiskSpace(spec, h))
	}
	if err != nil {
		return runner.Inadmissible(err)
	}
	if h.Answered && !h.Balloons && h.Free < spec.MemoryNeeded() { // an operator may plan to stop other guests in a disaster
		p.Warning += fmt.Sprintf(" %s has %d MiB of free memory, and starting or testing %s there needs %d MiB.",
			h.Name, h.Free>>20, p.VM, spec.MemoryNeeded()>>20)
	}
	return m.admission.RequireSurvey(p, hosts, model.Nodes(h.ID))
}

func checkHasDisks(definition hypervisor.Definition) error {
	if definition.Disks == nil {
		return fmt.Errorf("%s has no mirrored disk, so there is nothing to copy", definition.Name)
	}
	return nil
}

// checkBridgeMap returns an error if a map names a bridge that the guest is not on, which is probably misspelt.
func checkBridgeMap(spec *guestconfig.Spec, names map[string]string) error {
	for _, name := range slices.Sorted(maps.Keys(names)) {
		if used := spec.Bridges(); !slices.Contains(used, name) {
			return fmt.Errorf("%s has no NIC on a bridge %q. It is connected to %s", spec.Definition.Name, name, events.List(used))
		}
	}
	return nil
}

// CheckRecoveryHost returns why a host could not boot a guest from its disks, or nil. Its processor and its version of Xen may
// differ from those of the guest's own hosts, because no memory is carried over.
func CheckRecoveryHost(spec *guestconfig.Spec, h admission.Host) error {
	vm := spec.Definition.Name
	switch {
	case h.Lacks != "":
		return fmt.Errorf("%s could not boot %s: %s. Fix that on %[1]s. If a bridge has another name there, add --bridge NAME=NAME-THERE",
			h.Name, vm, h.Lacks)
	case h.Unsupported != "":
		return fmt.Errorf("%s could not run %s: %s", h.Name, vm, h.Unsupported)
	}
	return nil
}
