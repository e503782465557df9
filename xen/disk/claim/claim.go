package claim

import "holdfast/engine/model"

// Owner names a VM for all time.
type Owner struct {
	// Name also names the folder of its copy.
	Name string     `json:"vm"`
	VM   model.VMID `json:"number"`
	// Past is the last generation of the forgotten VMs that had the number before it.
	Past model.Gen `json:"past,omitempty"`
}

// Key names a claim. A disk that moves from a device to a file keeps the record that its device was handed back.
type Key struct {
	Owner
	// Disk is the name that the disk's file has, or would have, in the folder of the copy.
	Disk string `json:"disk"`
	// Created says that it is about that file, which Holdfast has made. Otherwise it is about a device or file that the VM brought.
	Created bool `json:"created,omitempty"`
}

// State is the state of a claim. The package comment has the transitions.
type State string

// The states, as they are stored.
const (
	// Reserved means that an operator has given the device to a VM, and the pool may still refuse that. It excludes no other VM.
	Reserved State = "reserved"
	// Held means that the device has the VM's copy.
	Held State = "held"
	// Kept means that the pool has moved the copy away, but the device may have writes that no other copy has.
	Kept State = "kept"
	// HandedBack means that only another command of an operator lets Holdfast write to the device again.
	HandedBack State = "handed-back"
)

// Claim says that a device or file holds one disk of a VM's copy.
type Claim struct {
	Key
	State State `json:"state"`
	// Path is where it was seen last.
	Path string `json:"path"`
	// Identity is empty for a file that is about to be created, and for a device of an earlier release that is not recognized yet.
	Identity string `json:"identity,omitempty"`
	// Folder is the identity of the folder in which a file was created.
	Folder string `json:"folder,omitempty"`
	// Samples are the checksums that some blocks had when it was claimed, by offset. A copy has checksums only of what it has written.
	Samples map[int64]uint32 `json:"samples,omitempty"`
	// Gen is a generation of the VM in which the control log agreed with the claim.
	Gen model.Gen `json:"generation,omitempty"`
	// Replaced says that an operator has chosen a device that may lack the copy's data, and that the copy has yet to record that.
	Replaced bool `json:"replaced,omitempty"`
	// Modified is the mtime, in nanoseconds since 1970, with which a copy that moved away has left the file; 0: it has not.
	Modified int64 `json:"modified,omitempty"`

	admitted bool // see Table.Admit; each daemon decides that anew
}

// Exclusive reports whether the claim keeps all other VMs from its device.
func (c Claim) Exclusive() bool { return c.State == Held || c.State == Kept }

// Admitted reports whether Table.Admit was called for the claim, and it has not changed since.
func (c Claim) Admitted() bool { return c.admitted }

// covers reports whether the claim is about what has an identity, or is about to be created at a path.
func (c Claim) covers(path, identity string) bool {
	if c.Identity == "" {
		return c.Created && c.Path == path
	}
	return c.Identity == identity
}

// SetAside is a copy that was moved out of the way, and that may have data which exists nowhere else.
type SetAside struct {
	VM     string `json:"vm"`
	Folder string `json:"folder"`
	// OnDevice says that the copy has left no folder, because all its disks are the VM's own devices. Folder is the first of those then.
	OnDevice bool `json:"onDevice,omitempty"`
}
