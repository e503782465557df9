package node

import "holdfast/engine/model"

// RecoverySettings is a VM's document with the settings of its recovery copy that the engine does not know.
type RecoverySettings struct {
	// BitsPerSecond limits what is sent to the copy; 0: no limit.
	BitsPerSecond uint64 `json:"bitsPerSecond,omitempty"`
	// Bridges has, for a host, the names that the guest's bridges have there. It is by host because a fail-over moves the
	// recovery copy to the other site.
	Bridges map[model.NodeID]map[string]string `json:"bridges,omitempty"`
}

// RecoverySettingsKey is the key of that document.
func RecoverySettingsKey(vm model.VMID) model.DocumentKey {
	return model.DocumentKey{VM: vm, Number: DocumentRecovery}
}

// RecoverySettings returns those of a VM, which are zero if it has none.
func (n *Node) RecoverySettings(vm model.VMID) (s RecoverySettings) {
	n.Read(RecoverySettingsKey(vm), &s)
	return s
}
