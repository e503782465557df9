package overrides

import (
	"encoding/json"
	"fmt"
	"slices"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/core/node"
	"holdfast/xen/hypervisor"
)

// Kind is what an override has done to a VM, because the overriding host had missed a decision.
type Kind string

const (
	// Dropped means that the host had missed that the VM was added. The pool no longer has it.
	Dropped Kind = "dropped"
	// Revived means that the host had missed that the VM was removed. The pool has it again.
	Revived Kind = "revived"
	// RolledBack means that the host had missed a change of the VM, or of the pool itself if the VM is 0.
	RolledBack Kind = "rolled-back"
)

// Key identifies a Change, which several members may find.
type Key struct {
	Override uint64     `json:"override"` // its index in the log; after a restore, the last index of the replaced log
	Kind     Kind       `json:"kind"`
	VM       model.VMID `json:"vm"`
	Name     string     `json:"name"`
}

// Change is what one override has done to one VM.
type Change struct {
	Key
	// Gen is the VM's newest generation that one of the Reporters knew. The other fields describe that generation. For the
	// pool itself it is an index of the log.
	Gen       model.Gen     `json:"generation"`
	Reporters model.NodeSet `json:"reporters"`

	// Restored says that the cause was no override, but a host that was restored from an image undetected.
	Restored bool `json:"restored,omitempty"`

	// Undone says in words what a VM that was rolled back has lost.
	Undone []string `json:"undone,omitempty"`

	// These describe a dropped VM. Newest is the host with its newest data, or NoNode if the pool kept no copies. NameTaken says that
	// another VM had its name when it was dropped. A VM that has lost writes in a restore has Newest and Devices too, and the
	// Hosts whose copies may have those writes.
	Hosts     model.NodeSet `json:"hosts,omitempty"`
	Newest    model.NodeID  `json:"newest,omitempty"`
	Devices   []Device      `json:"devices,omitempty"`
	NameTaken bool          `json:"nameTaken,omitempty"`

	// Closed says that the change is no longer a to-do.
	Closed bool `json:"closed,omitempty"`
}

// isSame reports whether a report is about this change. After a restore, the members' replaced logs may end at different indexes.
func (c *Change) isSame(report Change) bool {
	if c.Restored && report.Restored && !c.Closed {
		report.Override = c.Override
	}
	return c.Key == report.Key
}

// Cause returns what has made the change, in words.
func (c *Change) Cause() string {
	if c.Restored {
		return "the undetected restore of a host"
	}
	return "an override"
}

// VMName returns the name of the VM, or "" for a change of the pool itself.
func (c *Change) VMName() string {
	if c.VM == 0 {
		return ""
	}
	return c.Name
}

// Device is a device or file that a dropped VM brought into the pool.
type Device struct {
	Host     model.NodeID `json:"host"`
	Path     string       `json:"path"`
	Identity string       `json:"identity,omitempty"`
	// Former says that the VM's copy had left the device, and Taken that another VM had the device when this one was dropped.
	Former bool `json:"former,omitempty"`
	Taken  bool `json:"taken,omitempty"`
	// Reused says that an operator has protected the device again since.
	Reused bool `json:"reused,omitempty"`
}

func (d Device) isAmong(uses []pool.Use) bool {
	resource := pool.Resource{Kind: pool.ResourceDevice, Name: d.Path, Identity: d.Identity, Hosts: model.Nodes(d.Host)}
	return slices.ContainsFunc(uses, func(use pool.Use) bool { return use.Same(resource) })
}

// forkIndex returns the index of the first quorum override that only one of two states has, or 0 if valid has no new one.
func forkIndex(void, valid *pool.State) uint64 {
	ofValid, ofVoid := firstUnknownOverride(valid, void), firstUnknownOverride(void, valid)
	if ofVoid == 0 {
		return ofValid
	}
	return min(ofValid, ofVoid)
}

func firstUnknownOverride(of, to *pool.State) uint64 {
	for _, o := range of.Overrides() {
		if o.Kind == pool.KindOverride && !slices.Contains(to.Overrides(), o) {
			return o.Index
		}
	}
	return 0
}

// compare returns what happens to the VMs and the pool when the state valid replaces void. Their logs differ from the index fork on.
func compare(void, valid *pool.State, fork uint64, reporter model.NodeID) []Change {
	var changes []Change
	add := func(kind Kind, state *pool.State, vm pool.Config, change Change) {
		change.Key = Key{Override: fork, Kind: kind, VM: vm.VM, Name: definitionOf(state, vm.VM).Name}
		change.Gen, change.Reporters = vm.Gen, model.Nodes(reporter)
		if !node.ProbeName.MatchString(change.Name) { // the guest of a qualification has no data, and is removed automatically
			changes = append(changes, change)
		}
	}
	uses := valid.Uses()
	for _, vm := range void.VMs() {
		if isDropped(void, valid, fork, vm.VM) {
			add(Dropped, void, vm, describeDropped(void, vm, uses))
		} else if undone := undoneFor(void, valid, fork, vm, reporter); len(undone) > 0 {
			add(RolledBack, void, vm, Change{Undone: undone})
		}
	}
	for _, vm := range valid.VMs() {
		if valid.Past(vm.VM) < void.Past(vm.VM) {
			add(Revived, valid, vm, Change{})
		}
	}
	if undone := undoneForPool(void, valid, fork); len(undone) > 0 {
		key := Key{Override: fork, Kind: RolledBack, Name: thePool}
		changes = append(changes, Change{Key: key, Gen: model.Gen(void.Applied()), Reporters: model.Nodes(reporter), Undone: undone})
	}
	return changes
}

// isDropped reports whether the overriding host had missed the creation of a VM of void. If a VM of its number was forgotten since, that
// may have been the one that had the number before it.
func isDropped(void, valid *pool.State, fork uint64, vm model.VMID) bool {
	forgottenInBoth := void.Past(vm) != 0 && valid.Past(vm) > void.Past(vm)
	definedLater := void.Document(model.DocumentKey{VM: vm, Number: node.DocumentDefinition}).Revision >= fork
	return valid.NeverHad(void, vm) || forgottenInBoth && definedLater
}

// describeDropped returns where the data of a dropped VM is. uses are those of the VMs that the pool still has.
func describeDropped(void *pool.State, vm pool.Config, uses []pool.Use) Change {
	definition := definitionOf(void, vm.VM)
	change := Change{Hosts: vm.Hosts(), NameTaken: hasName(uses, definition.Name)}
	if definition.Disks == nil {
		return change
	}
	change.Newest = vm.InSync.First()
	if vm.InSync.Has(vm.Primary) { // a secondary may have the last checkpoint only in its journal
		change.Newest = vm.Primary
	}
	for _, disk := range definition.Disks.All() {
		for host := range model.MaxNode + 1 {
			if path, has := disk.Devices[host]; has {
				change.Devices = append(change.Devices, Device{Host: host, Path: path, Identity: disk.Identity})
			}
			if path, has := disk.FormerDevices[host]; has {
				change.Devices = append(change.Devices, Device{Host: host, Path: path, Identity: disk.Identity, Former: true})
			}
		}
	}
	for i, device := range change.Devices {
		change.Devices[i].Taken = device.isAmong(uses)
	}
	return change
}

// settings are the documents of a VM, besides its definition, that operators write.
var settings = []struct {
	document uint16
	words    string
}{
	{node.DocumentPendingConfig, "a change of its pending configuration"},
	{node.DocumentLatencyTarget, "a change of its latency target"},
	{node.DocumentCheckpointMethod, "a change of its checkpoint method"},
}

// undoneFor returns the changes to a VM that void has and valid lacks. It names hosts by number, as events.Named expects.
func undoneFor(void, valid *pool.State, fork uint64, before pool.Config, reporter model.NodeID) []string {
	id := before.VM
	if void.Applied() < fork || valid.Past(id) != void.Past(id) {
		return nil // the overriding host had missed nothing, or the VM was removed since
	}
	missed := func(number uint16) bool {
		key := model.DocumentKey{VM: id, Number: number}
		lost, kept := void.Document(key), valid.Document(key)
		changedOnPurpose := lost.Revision < fork && (kept.Revision == 0 || kept.Revision > fork)
		return lost.Data != kept.Data && !changedOnPurpose
	}
	var undone []string
	if missed(node.DocumentDefinition) && definitionOf(void, id).Config != definitionOf(valid, id).Config {
		undone = append(undone, "a change of its configuration")
	}
	for _, setting := range settings {
		if missed(setting.document) {
			undone = append(undone, setting.words)
		}
	}

	// A configuration does not say when it got its level or was switched on, so these may also be commands since the override.
	after := valid.VM(id)
	forced := slices.ContainsFunc(valid.Overrides(), func(o pool.Override) bool { return o.VM == id && o.Index > fork })
	if before.Level != after.Level {
		undone = append(undone, fmt.Sprintf("the change to level %v", before.Level))
	}
	if before.Off && !after.Off && !forced {
		undone = append(undone, "its stop")
	}
	if !before.Off && after.Off {
		undone = append(undone, "its start")
	}
	if before.Recovery != model.NoNode && after.Recovery == model.NoNode && !forced {
		undone = append(undone, "the addition of its recovery copy")
	}
	if before.Recovery == model.NoNode && after.Recovery != model.NoNode && !forced {
		undone = append(undone, "the removal of its recovery copy")
	}

	// The VM may boot from a copy that counts as in sync again. After the override, any but the reporter's may have been resynced.
	outdated := after.InSync &^ before.InSync
	if valid.Applied() >= fork {
		outdated &= model.Nodes(reporter)
	}
	for host := range outdated.All() {
		undone = append(undone, writesLackedBy(host))
	}
	return undone
}

func writesLackedBy(host model.NodeID) string {
	return fmt.Sprintf("the writes that its copy on host %d lacks", host)
}

func definitionOf(state *pool.State, vm model.VMID) hypervisor.Definition {
	var definition hypervisor.Definition
	document := state.Document(model.DocumentKey{VM: vm, Number: node.DocumentDefinition})
	if err := json.Unmarshal([]byte(document.Data), &definition); err != nil {
		return hypervisor.Definition{Name: fmt.Sprintf("VM %d", vm)}
	}
	return definition
}

func hasName(uses []pool.Use, name string) bool {
	return slices.ContainsFunc(uses, func(use pool.Use) bool { return use.Kind == pool.ResourceName && use.Name == name })
}
