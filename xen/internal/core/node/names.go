package node

import (
	"strconv"

	"holdfast/engine/model"
)

// VMName returns a VM's name.
func (n *Node) VMName(id model.VMID) string {
	if vm, known := n.vmNames.read(n, model.DocumentKey{VM: id, Number: DocumentDefinition}); known || id == 0 {
		return vm.Name
	}
	return "VM " + strconv.Itoa(int(id))
}

// MemberName returns a member's name.
func (n *Node) MemberName(id model.NodeID) string {
	if name := n.Member(id).Name; name != "" || id == model.NoNode {
		return name
	}
	return "member " + strconv.Itoa(int(id))
}

// SelfName returns this member's name.
func (n *Node) SelfName() string { return n.MemberName(n.Self()) }

// MemberNames returns the names of several members.
func (n *Node) MemberNames(members model.NodeSet) (names []string) {
	for ; !members.Empty(); members = members.Without(members.First()) {
		names = append(names, n.MemberName(members.First()))
	}
	return names
}

// FindVM returns the VM with a name, or 0.
func (n *Node) FindVM(name string) model.VMID {
	for _, c := range n.Pool().VMs() {
		if n.VMName(c.VM) == name {
			return c.VM
		}
	}
	return 0
}

// FindMember returns the member with a name, or model.NoNode.
func (n *Node) FindMember(name string) model.NodeID {
	for rest := n.Pool().Members().All(); !rest.Empty(); rest = rest.Without(rest.First()) {
		if n.MemberName(rest.First()) == name {
			return rest.First()
		}
	}
	return model.NoNode
}
