package runner

import (
	"fmt"
	"slices"
	"strings"

	"holdfast/engine/model"
	"holdfast/xen/core/node"
	"holdfast/xen/disk/device"
	"holdfast/xen/hypervisor"
)

// StaleDisks records that a guest which boots from a forgotten VM's device would lack some of that VM's data. The pool keeps a list of
// these entries in a document, so that protect does not boot such a guest without being told to.
type StaleDisks struct {
	VM   string       `json:"vm"`
	Host model.NodeID `json:"host"`
	// HostName tells the host from a later member with its number. Earlier releases omit it.
	HostName string `json:"hostName,omitempty"`
	// Devices has the device if it is out of date. Earlier releases put all of a VM's devices into one entry.
	Devices []string `json:"devices"`
	// Current is the device instead if it is up to date, so that earlier releases do not take it for a stale one.
	Current string `json:"current,omitempty"`
	// Identity is that of the device, if it is known.
	Identity string `json:"identity,omitempty"`
	// Newest says, for people, where the newest data of an outdated device was left.
	Newest string `json:"newest"`
	// Fallback says, for people, where the other copy was left if the host could not use the current device.
	Fallback string `json:"fallback,omitempty"`
	// OtherDisks are those that the VM's configuration file may lack. Only the entry of its first disk has them.
	OtherDisks []OtherDisk `json:"otherDisks,omitempty"`
}

// OtherDisk is a disk of a forgotten VM, other than its first one.
type OtherDisk struct {
	Name string `json:"name"`
	// Newest says, for people, where its newest data was left.
	Newest string `json:"newest"`
}

var StaleDisksKey = model.DocumentKey{Number: node.DocumentStaleDisks}

// maxStaleDisksBytes is how much the names in the list may take, so that its JSON stays within model.MaxDocument.
const maxStaleDisksBytes = model.MaxDocument / 4

func (m *Core) StaleDisks() (all []StaleDisks) {
	m.node.Read(StaleDisksKey, &all)
	return all
}

// Paths returns the devices that an entry is about.
func (s *StaleDisks) Paths() []string {
	if s.Current != "" {
		return []string{s.Current}
	}
	return s.Devices
}

// Names reports whether an entry is about the device that has a path and an identity on the entry's machine.
// Devices are renamed, so the path counts only if an identity is unknown.
func (s *StaleDisks) Names(path, identity string) bool {
	if identity != "" && s.Identity != "" {
		return identity == s.Identity
	}
	return slices.Contains(s.Paths(), path)
}

// overlaps reports whether two entries name the same device of the same member.
func (s *StaleDisks) overlaps(other StaleDisks) bool {
	return s.Host == other.Host && slices.ContainsFunc(other.Paths(), func(path string) bool { return s.Names(path, other.Identity) })
}

// HostHasLeft reports whether the member that had an entry's device is no longer in the pool.
func (m *Core) HostHasLeft(s *StaleDisks) bool {
	numberReused := s.HostName != "" && s.HostName != m.node.MemberName(s.Host)
	return numberReused || !m.node.Pool().Members().Hosts.Has(s.Host)
}

// StaleDisksHere returns the entries whose devices may be on this machine. A reinstalled machine keeps its devices, but joins as a new
// member. The member that it was has left the pool by now, or else is unreachable and has a lower number.
func (m *Core) StaleDisksHere() (here []StaleDisks) {
	self := m.node.Self()
	for _, s := range m.StaleDisks() {
		mayBePredecessor := m.HostHasLeft(&s) || s.Host < self && !m.Heard().Has(s.Host)
		if s.Host == self || mayBePredecessor {
			here = append(here, s)
		}
	}
	return here
}

// StaleDisksWith returns the pool's list as it has to be once forget has handed some devices back.
func (m *Core) StaleDisksWith(devices []OwnDevice) []StaleDisks {
	all := m.StaleDisks()
	for _, d := range devices {
		all = slices.DeleteFunc(all, func(old StaleDisks) bool {
			reinstalled := m.HostHasLeft(&old) && old.Names(d.Path, d.Entry.Identity)
			replaced := old.Host == d.Entry.Host && slices.Contains(old.Paths(), d.Path) // as by a file with the newest data
			return old.VM == d.Entry.VM && (reinstalled || replaced)
		})
	}
	for _, d := range devices {
		all = updateStale(all, &d.Entry, d.Outdated() || d.Entry.Fallback != "" || len(d.Entry.OtherDisks) > 0)
	}
	return all
}

// updateStale returns the list without earlier entries about a guest's devices, and with a new one if they are stale. If it gets
// too long, the oldest entries are dropped.
func updateStale(all []StaleDisks, disks *StaleDisks, stale bool) []StaleDisks {
	all = slices.DeleteFunc(all, disks.overlaps)
	if stale {
		all = append(all, *disks)
	}
	size := 0
	for i, s := range slices.Backward(all) {
		size += len(fmt.Sprint(s))
		if size > maxStaleDisksBytes && i < len(all)-1 {
			return all[i+1:]
		}
	}
	return all
}

// DescribeStale says which data a guest with some disks on this host would lack, or returns "". It must not be called in the loop.
func DescribeStale(here []StaleDisks, self model.NodeID, vm string, disks []hypervisor.Disk) string {
	var sentences []string
	for _, s := range here {
		at := slices.IndexFunc(disks, func(d hypervisor.Disk) bool {
			isAlias := func(path string) bool { return device.Same(path, d.Devices[self]) }
			// The VM's own file is suspect whichever device has that path now.
			pathCounts := s.VM == vm || s.Identity == "" || d.Identity == ""
			return s.Names(d.Devices[self], d.Identity) || pathCounts && slices.ContainsFunc(s.Paths(), isAlias)
		})
		var subject string
		switch unidentified := slices.IndexFunc(disks, func(d hypervisor.Disk) bool { return d.Identity == "" }); {
		case at >= 0:
			subject = disks[at].Devices[self]
		case unidentified >= 0 && s.Identity == "" && s.VM == vm: // nothing tells whether the device was renamed
			subject = fmt.Sprintf("%s has no identity, and may be the former %s, which", disks[unidentified].Devices[self], strings.Join(s.Paths(), " or "))
		default:
			continue
		}
		if len(s.Devices) > 0 {
			sentences = append(sentences, fmt.Sprintf("%s was out of date when %s was forgotten. The newest data was left %s.",
				subject, s.VM, s.Newest))
		}
		if s.Fallback != "" && s.VM == vm {
			sentences = append(sentences, fmt.Sprintf("%s could not be used when %s was forgotten, and may lack its data. The other copy was left %s.",
				subject, s.VM, s.Fallback))
		}
		for _, other := range s.OtherDisks {
			configured := slices.ContainsFunc(disks, func(d hypervisor.Disk) bool { return d.Name == other.Name })
			if s.VM == vm && !configured {
				sentences = append(sentences, fmt.Sprintf("This configuration lacks the disk %s, which %s had when it was forgotten. Its data was left %s.",
					other.Name, vm, other.Newest))
			}
		}
	}
	return strings.Join(sentences, " ")
}

// OwnDevice is a device that a user gave to a VM.
type OwnDevice struct {
	Path   string
	Former bool // the VM's copy has left it
	Entry  StaleDisks
}

func (d *OwnDevice) Outdated() bool { return d.Entry.Newest != "" }
