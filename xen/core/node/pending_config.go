package node

import (
	"crypto/sha256"
	"fmt"

	"holdfast/engine/model"
	"holdfast/xen/hypervisor"
)

// PendingConfig is a VM's document with the configuration that it gets when it is next started. Only package manage acts on it:
// domains are always made from the VM's definition.
type PendingConfig struct {
	// Base is the ConfigSum of the configuration that it replaces. Once the VM has another one, the document is void.
	Base   string `json:"base"`
	Config string `json:"config"`
	// Added are the disks that are new in Config. One without a device is blank.
	Added []hypervisor.Disk `json:"added,omitempty"`
	// Suffix follows the name of a removed disk in the name under which its file is kept.
	Suffix string `json:"suffix,omitempty"`
	// Changes describe the difference for people, so that a status need not parse Config. Earlier releases leave them out.
	Changes []string `json:"changes,omitempty"`
}

// PendingConfigKey returns the key of that document.
func PendingConfigKey(vm model.VMID) model.DocumentKey {
	return model.DocumentKey{VM: vm, Number: DocumentPendingConfig}
}

// ConfigSum returns the SHA-256 sum of a configuration, in hexadecimal digits.
func ConfigSum(config string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(config))) }

// PendingConfig returns a VM's, unless it has none or that is void.
func (r *reader) PendingConfig(vm model.VMID) (pending PendingConfig, found bool) {
	if !r.Read(PendingConfigKey(vm), &pending) {
		return PendingConfig{}, false
	}
	if definition, known := r.Definition(vm); !known || ConfigSum(definition.Config) != pending.Base {
		return PendingConfig{}, false
	}
	return pending, true
}
