package node

import (
	"strconv"

	"holdfast/engine/model"
)

// VMName returns the name by which operators know a VM. If an old log has several VMs of one name, all but the first are called
// NAME@NUMBER, so that commands can tell them apart. Domains, folders and policies go by DefinedName.
func (r *reader) VMName(id model.VMID) string {
	vm, known := r.caches.vmNames.read(r, model.DocumentKey{VM: id, Number: DocumentDefinition})
	switch {
	case !known && id != 0:
		return "VM " + strconv.Itoa(int(id))
	case r.repeatsName(id):
		return vm.Name + "@" + strconv.Itoa(int(id))
	}
	return vm.Name
}

// DefinedName returns the name in a VM's definition, or "" if it has none.
func (r *reader) DefinedName(id model.VMID) string {
	vm, _ := r.caches.vmNames.read(r, model.DocumentKey{VM: id, Number: DocumentDefinition})
	return vm.Name
}

// ReplacedInfix stands between the former name of a replaced member and its number.
const ReplacedInfix = "-old-"

// ReplacedName returns what a member is called after another one has taken its name.
func ReplacedName(name string, id model.NodeID) string {
	return name + ReplacedInfix + strconv.Itoa(int(id))
}

// laterMemberHas reports whether a member that joined after the given one has a name.
func (r *reader) laterMemberHas(name string, id model.NodeID) bool {
	for other := range r.source.Members().All().All() {
		if other <= id {
			continue
		}
		if m, found := r.memberDocument(other); found && m.Name == name {
			return true
		}
	}
	return false
}

// MemberName returns a member's name. If two have the same one in the log, it belongs to the later member: a replaced host that
// returns with an earlier release writes its old name there again.
func (r *reader) MemberName(id model.NodeID) string {
	if m, found := r.memberDocument(id); found && r.laterMemberHas(m.Name, id) {
		return ReplacedName(m.Name, id)
	}
	if name := r.Member(id).Name; name != "" || id == model.NoNode {
		return name
	}
	return "member " + strconv.Itoa(int(id))
}

// SelfName returns this member's name.
func (r *reader) SelfName() string { return r.MemberName(r.self) }

// MemberNames returns the names of several members.
func (r *reader) MemberNames(members model.NodeSet) (names []string) {
	for ; !members.Empty(); members = members.Without(members.First()) {
		names = append(names, r.MemberName(members.First()))
	}
	return names
}

// FindVM returns the VM with a name, or 0.
func (r *reader) FindVM(name string) model.VMID {
	for _, c := range r.source.VMs() {
		if r.VMName(c.VM) == name {
			return c.VM
		}
	}
	return 0
}

// FindMember returns the member with a name, or model.NoNode.
func (r *reader) FindMember(name string) model.NodeID {
	for rest := r.source.Members().All(); !rest.Empty(); rest = rest.Without(rest.First()) {
		if r.MemberName(rest.First()) == name {
			return rest.First()
		}
	}
	return model.NoNode
}
