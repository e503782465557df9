package sharedstorage

import (
	"fmt"

	"holdfast/engine/model"
	"holdfast/xen/core/node"
	"holdfast/xen/hypervisor"
)

// identities are what this host has at the paths of a VM's disks.
type identities map[string]hypervisor.DiskIdentity

// identify is not for the loop.
func (d *Disks) identify() (identities, error) {
	found := identities{}
	err := d.each(func(path string) (err error) {
		found[path], err = d.host.storage.IdentifyDisk(path)
		return err
	})
	return found, err
}

// purpose says for what disks are verified.
type purpose bool

const (
	forBoot         purpose = false
	forRunningGuest purpose = true
)

// verify checks that each path still leads to the guest's disk. Names such as /dev/sdb change when a host boots, and a clone of a LUN
// has the same logical volumes. It is not for the loop.
func (d *Disks) verify(p purpose) error {
	found, err := d.identify()
	if err != nil {
		return err
	}
	var backings map[string]string
	if err := d.env.Node.Do(func() { backings = d.recordedBackings() }); err != nil {
		return err
	}
	for _, disk := range d.disks {
		here, backing := found[disk.Path], backings[disk.Path]
		movedWithGuest := p == forRunningGuest && here.Movable
		switch {
		case disk.ReadOnly:
		case !hasID(disk, here):
			return fmt.Errorf("%s is not the disk that %s was protected with", disk.Path, d.env.Name)
		case backing != "" && here.Backing != backing && !movedWithGuest:
			return fmt.Errorf("%s is stored on %q, and the data of %s on %q", disk.Path, here.Backing, d.env.Name, backing)
		}
	}
	return d.checkWritable(found)
}

func hasID(disk hypervisor.SharedDisk, here hypervisor.DiskIdentity) bool {
	return !here.Local && (disk.ID == "" || here.ID == disk.ID)
}

func (d *Disks) checkWritable(found identities) error {
	for _, disk := range d.disks {
		if !disk.ReadOnly && found[disk.Path].ReadOnly {
			return fmt.Errorf("%s is read-only", disk.Path)
		}
	}
	return nil
}

// recordedBackings returns those in the VM's present definition, by path.
func (d *Disks) recordedBackings() map[string]string {
	backings := map[string]string{}
	if definition, _ := d.env.Node.Definition(d.env.ID); definition.Shared != nil {
		for _, disk := range definition.Shared.Disks {
			backings[disk.Path] = disk.Backing
		}
	}
	return backings
}

// followBacking records where the running guest's data is, if the definition does not say, or a volume was moved or extended. The other
// host then counts only once it has the volume in the same place.
func (d *Disks) followBacking(found identities) {
	n := d.env.Node
	if d.recording || !n.Runs(d.env.ID) || d.env.Config().Primary != n.Self() {
		return
	}
	definition, _ := n.Definition(d.env.ID)
	if definition.Shared == nil {
		return
	}
	for i, disk := range definition.Shared.Disks {
		here, known := found[disk.Path]
		follows := disk.Backing == "" || here.Movable
		if known && follows && !disk.ReadOnly && hasID(disk, here) && here.Backing != disk.Backing {
			definition.Shared.Disks[i].Backing, d.recording = here.Backing, true
		}
	}
	if d.recording { // after a refusal, the next probe tries again
		order := n.Write(model.DocumentKey{VM: d.env.ID, Number: node.DocumentDefinition}, definition)
		n.Submit(order, func(*model.Notice) { d.recording = false })
	}
}
