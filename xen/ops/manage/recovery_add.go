package manage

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
func (m *recoveryCommands) inspectAddRecovery(ctx context.Context, r request) (planner, error) {
	add := r.GetAddRecovery()
	if err := checkAddRecovery(add); err != nil {
		return failing(err), nil
	}
	var host model.NodeID
	var config string
	if err := m.node.Do(func() {
		c := m.node.Pool().VM(m.node.FindVM(add.Vm))
		definition, _ := m.node.Definition(c.VM)
		host = cmp.Or(m.node.FindMember(add.On), c.Recovery)
		if m.heard().Has(host) && (host != c.Recovery || add.Bridges != nil) { // or nothing changes that the host could object to
			config = m.cfg.Toolstack.RenameBridges(definition, m.recoverySettings(&c, host, add).Bridges[host]).Config
		}
	}); err != nil {
		return nil, err
	}
	hosts := survey{}
	for attempt := 0; config != "" && len(hosts) == 0 && attempt < surveyAttempts; attempt++ {
		reply, err := m.cfg.Cluster.Call(ctx, host, cluster.Request{Machine: true, Guest: config, BridgesRenamed: true})
		if err == nil && reply.Machine != nil {
			hosts[host] = *reply.Machine
		}
	}
	return func(r request) (*plan, error) { return m.planAddRecovery(r, hosts) }, nil
}

// checkAddRecovery refuses values that are wrong in any pool.
func checkAddRecovery(add *v1.AddRecovery) error {
	invalid := func(format string, args ...any) error {
		return refuse(model.CodeInvalid, fmt.Sprintf(format, args...), "holdfast recovery add --help")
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
func mapsBridges(r request) bool { return r.GetAddRecovery().GetBridges() != nil }

const addRecoveryImpact = "The clients of {vm} notice nothing: it never waits for its recovery copy. A first copy reads all of its disks."

// addRecoveryLine returns a request as it is typed.
func addRecoveryLine(r request) string {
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

// planAddRecovery plans to give a VM a recovery copy, or to move or change the one that it has.
func (m *recoveryCommands) planAddRecovery(r request, hosts survey) (*plan, error) {
	add := r.GetAddRecovery()
	p, err := m.planForVM(model.CommandAddRecovery, "recovery", add.Vm)
	if err != nil {
		return nil, err
	}
	c := m.node.Pool().VM(p.engineCommand.VM)
	p.command = addRecoveryLine(r)
	if p.engineCommand.Node, err = m.recoveryHost(p, &c, add); err != nil {
		return nil, err
	}
	if err := m.admitRecovery(p, &c, add.Bridges, hosts); err != nil {
		return nil, err
	}
	on := m.node.MemberName(p.engineCommand.Node)
	p.engineCommand.Target = cmp.Or(time.Duration(cmp.Or(add.GetTargetMs(), c.TargetMS))*time.Millisecond, defaultRecoveryTarget)
	p.action = fmt.Sprintf("keep a recovery copy of %s on %s, at most %v old", p.vm, on, p.engineCommand.Target)
	p.result = fmt.Sprintf("%s has a recovery copy on %s, with a target of %v.", p.vm, on, p.engineCommand.Target)
	if p.engineCommand.Retain = movesRecoveryCopy(&c, p.engineCommand.Node); p.engineCommand.Retain {
		if err := m.guardOnlyReachable(p, &c); err != nil {
			return nil, err
		}
		p.warning += fmt.Sprintf(" The recovery copy on %s gets no more writes, and is deleted once the new one is complete.", m.node.MemberName(c.Recovery))
	}

	key, settings := node.RecoverySettingsKey(c.VM), m.recoverySettings(&c, p.engineCommand.Node, add)
	if c.Recovery == p.engineCommand.Node && p.engineCommand.Target.Milliseconds() == int64(c.TargetMS) {
		return p, m.overwrite(r, p, key, settings)
	}
	if reflect.DeepEqual(settings, m.node.RecoverySettings(c.VM)) {
		return p, nil
	}
	p.prepare = func(ctx context.Context) error { // first, so that no copy is ever sent without its limit or started without its bridges
		return m.node.Rewrite(ctx, func() (model.Command, error) { return m.node.Write(key, settings), nil })
	}
	return p, m.precheck(p)
}

// movesRecoveryCopy reports whether a host is to take the recovery copy from another one.
func movesRecoveryCopy(c *pool.Config, to model.NodeID) bool {
	return c.Recovery != model.NoNode && to != c.Recovery && c.Former.Empty()
}

// recoveryHost returns the host that a request means, or why that cannot have the VM's recovery copy.
func (m *recoveryCommands) recoveryHost(p *plan, c *pool.Config, add *v1.AddRecovery) (host model.NodeID, err error) {
	if host = c.Recovery; add.On != "" {
		if host, err = m.findHost(add.On); err != nil {
			return host, err
		}
	}
	switch {
	case host == model.NoNode:
		err = refuse(model.CodeInvalid, p.vm+" has no recovery copy yet. Name its host with --on.", p.command+" --on HOST")
	case !c.Former.Empty() && add.On == "" && add.Bridges != nil: // it would be taken for the map of the host where the VM runs
		text := p.vm + " has failed over. Its bridges on the recovery host can be changed when it is back."
		err = refuse(model.CodeRecoveryCopy, text, api.Command("fail-back", p.vm))
	case c.Homes.Has(host):
		err = refuse(model.CodeRecoveryCopy, fmt.Sprintf("%s is a host of %s. A recovery copy needs a third host.", add.On, p.vm), "")
	case c.Shared:
		err = refuse(model.CodeSharedStorage, p.vm+" is on shared storage, which Holdfast does not copy. Use the storage's own replication.", "")
	case c.Level == model.LevelNone:
		err = refuse(model.CodeInvalid, p.vm+" has level none. Protect it first.", api.Command("protect", p.vm, "ha"))
	}
	return host, err
}

// recoverySettings returns the VM's settings with those of a request. A new copy inherits nothing from an earlier one.
func (m *recoveryCommands) recoverySettings(c *pool.Config, host model.NodeID, add *v1.AddRecovery) node.RecoverySettings {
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
func (m *recoveryCommands) admitRecovery(p *plan, c *pool.Config, bridges *v1.BridgeMap, hosts survey) error {
	h, first := m.admission.surveyed(hosts, p.engineCommand.Node), p.engineCommand.Node != c.Recovery
	if !first && bridges == nil {
		return nil
	}
	definition, _ := m.node.Definition(c.VM)
	spec, err := m.cfg.Toolstack.Parse(definition)
	if err == nil {
		err = cmp.Or(checkBridgeMap(spec, bridges.GetNames()), checkRecoveryHost(spec, h))
	}
	if err == nil && !c.Hosts().Has(h.id) { // any other host has the room already
		err = cmp.Or(checkHasDisks(definition), checkDiskSpace(spec, h))
	}
	if err != nil {
		return inadmissible(err)
	}
	if h.answered && !h.Balloons && h.Free < spec.MemoryNeeded() { // an operator may plan to stop other guests in a disaster
		p.warning += fmt.Sprintf(" %s has %d MiB of free memory, and starting or testing %s there needs %d MiB.",
			h.name, h.Free>>20, p.vm, spec.MemoryNeeded()>>20)
	}
	return m.admission.requireSurvey(p, hosts, model.Nodes(h.id))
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

// checkRecoveryHost returns why a host could not boot a guest from its disks, or nil. Its processor and its version of Xen may
// differ from those of the guest's own hosts, because no memory is carried over.
func checkRecoveryHost(spec *guestconfig.Spec, h host) error {
	vm := spec.Definition.Name
	switch {
	case h.Lacks != "":
		return fmt.Errorf("%s could not boot %s: %s. Fix that on %[1]s. If a bridge has another name there, add --bridge NAME=NAME-THERE",
			h.name, vm, h.Lacks)
	case h.Unsupported != "":
		return fmt.Errorf("%s could not run %s: %s", h.name, vm, h.Unsupported)
	}
	return nil
}
