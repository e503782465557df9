package engine

import "holdfast/engine/model"

// Resyncs reports whether this host needs its copy of a VM for a resync without a guest. A runner that keeps the copy of a stopped VM
// closed has to open it for that.
func (n *Node) Resyncs(id model.VMID) bool {
	t := n.vm(id)
	return t != nil && t.Resyncs()
}

// Unbootable reports whether this host has repeatedly failed to boot a VM. No planned move brings the VM here until CommandClear.
func (n *Node) Unbootable(id model.VMID) bool {
	t := n.vm(id)
	return t != nil && t.Unbootable()
}

// RecoveryCurrent reports whether this host, the primary of a VM that is off, has seen that its recovery copy has everything.
func (n *Node) RecoveryCurrent(id model.VMID) bool {
	t := n.vm(id)
	return t != nil && t.RecoveryCurrent()
}
