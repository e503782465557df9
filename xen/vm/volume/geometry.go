package volume

import (
	"cmp"
	"fmt"
	"net/url"
	"path/filepath"
	"slices"

	"holdfast/engine/model"
	"holdfast/xen/disk"
	"holdfast/xen/disk/intentlog"
	"holdfast/xen/disk/layout"
	"holdfast/xen/hypervisor"
)

// ExtentSize returns the size of the extents in which disks of so many bytes are mirrored. That is 1 MiB, less for small disks, and
// more for those that would have over a million extents.
func ExtentSize(total int64) int64 {
	const few, many = 1 << 8, 1 << 20
	extent := int64(64 << 10)
	for total/extent > few && extent < 1<<20 || total/extent >= many {
		extent *= 2
	}
	return extent
}

// ExtentSize is the function of the same name, unless Config.ExtentBytes is set.
func (s *Store) ExtentSize(total int64) int64 { return cmp.Or(s.cfg.ExtentBytes, ExtentSize(total)) }

// Space returns the size of a VM's disks as the engine counts it.
func Space(disks *hypervisor.Disks) (model.Space, error) {
	space, _, err := layOut(disks)
	return space, err
}

func layOut(disks *hypervisor.Disks) (model.Space, []layout.Part, error) {
	l := disks.Layout()
	parts, err := l.Parts()
	if err != nil {
		return model.Space{}, nil, err
	}
	extents := (layout.Size(parts) + l.Extent - 1) / l.Extent
	return model.Space{Extents: uint32(extents), ExtentSectors: uint32(l.Extent / disk.Sector)}, parts, nil
}

// geometry describes a VM's disks, and how they lie in the single address space that the engine mirrors. Its slices are replaced and
// never changed, so a job can keep a copy of the value.
type geometry struct {
	head  intentlog.Head // without the generation
	parts []layout.Part
	disks []guestDisk
	// byAge has the index of each disk, removed ones too, by its model.IO.Disk less 1. Both homes agree on those even while one has yet to
	// hear of a new configuration.
	byAge []int
	// removed are the disks that the guest had earlier. parts numbers them after disks.
	removed []disk.Disk
	// onOwnDevices are the hosts whose copy is on devices that the guest brought.
	onOwnDevices model.NodeSet
}

type guestDisk struct {
	Disk
	file       string // in the copy's folder, unless the guest brought a device
	vdev       string // its name in the configuration; empty in old definitions with one disk
	identity   string // of that device, if the definition has it
	former     string // the device that it was on until a copy left this host, if any
	properties hypervisor.DiskProperties
}

// diskIndex returns the index of the disk with a file name, or -1.
func (g *geometry) diskIndex(file string) int {
	return slices.IndexFunc(g.disks, func(d guestDisk) bool { return d.file == file })
}

// geometryOf returns the geometry on this host. Any goroutine may call it. After an error it has the disks, but no copy opens with it.
func (s *Store) geometryOf(id model.VMID, name string, disks *hypervisor.Disks) (geometry, error) {
	space, parts, err := layOut(disks)
	g := geometry{
		head:  intentlog.Head{Pool: s.cfg.Pool, Name: name, VM: id, Extents: space.Extents, ExtentSectors: space.ExtentSectors},
		parts: parts, byAge: layout.ByAge(parts),
	}
	if err == nil {
		g.head.Size = layout.Size(parts)
	}
	for i, one := range disks.All() {
		label, file, socket := name, "data", url.PathEscape(name)+".disk"
		if i > 0 {
			label, file, socket = label+"/"+one.Name, fileOf(one.Name, disks.Removed), socket+"-"+one.Name
		}
		d := Disk{Name: label, Socket: filepath.Join(s.cfg.Sockets, socket), Size: one.Size, Own: one.Devices[s.cfg.Node.Self()]}
		g.disks = append(g.disks, guestDisk{
			Disk: d, file: file, vdev: one.Name, identity: one.Identity, former: one.FormerDevices[s.cfg.Node.Self()], properties: one.Properties,
		})
		for host := range one.Devices {
			g.onOwnDevices |= model.Nodes(host)
		}
	}
	for i, one := range disks.Removed {
		g.removed = append(g.removed, disk.Disk{File: fileOf(one.Name, disks.Removed[:i]), Size: one.Size, KeptAs: one.KeptAs})
	}
	if sizes := disks.Layout().Sizes; len(sizes) > 1 {
		for _, i := range g.byAge {
			g.head.Disks = append(g.head.Disks, sizes[i])
		}
	}
	return g, err
}

// fileOf returns the name of the file for any disk but the first. A disk never gets the file of one that was removed before it.
func fileOf(name string, removed []hypervisor.RemovedDisk) string {
	file, nth := "data-"+name, 1
	for _, earlier := range removed {
		if earlier.Name == name {
			nth++
			file = fmt.Sprintf("data-%s.%d", name, nth)
		}
	}
	return file
}

// placeFor returns where the copy of such disks is, as long as none is interposed. Any goroutine may call it.
func (v *Volume) placeFor(g geometry) disk.Place {
	p := v.store.Place(g.head.Name)
	p.Devices, p.Parts = v.opener.access, g.parts
	p.Extensible = func(path string) bool { return v.store.isExtensible(g.head.Name, path) }
	for _, d := range g.disks {
		p.Disks = append(p.Disks, disk.Disk{Path: d.Own, File: d.file, Size: d.Size, Thin: d.Own != "" && d.properties.Discard})
	}
	p.Disks = append(p.Disks, g.removed...)
	return p
}
