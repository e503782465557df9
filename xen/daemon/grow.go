package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/disk"
	"holdfast/xen/disk/device"
	"holdfast/xen/hypervisor"
)

// How a VM's disks become larger while the guest uses them:
//
//	the owner's device is larger ─► both homes prepare their copies ─► the pool decides ─► both open them anew ─► the guest gets the new size
//
// The guest waits while its copy is opened. The other home counts as one that was away: it lacks what was written
// meanwhile.

// grow plans to take over that disks are larger, or are to be.
func (o *operators) grow(r *v1.Grow) (plan, *v1.DoResponse) {
	p, refused := o.aboutVM(model.OrderGrow, &v1.AboutVM{Vm: r.GetVm()}, "make disks of %s larger", "%s has the larger size.", "grow")
	if refused != nil {
		return p, refused
	}
	d, c := o.d, o.d.node.Pool().VM(p.order.VM)
	if c.Primary != d.cfg.Engine.ID {
		return p, refuse(model.CodeNotHere, fmt.Sprintf("%s belongs to %s at present. Give this order there.", p.vm, d.memberName(c.Primary)), "")
	}
	definition, _ := d.definition(c.VM)
	v := d.vm(c.VM)
	if definition.Disks == nil || v == nil || v.storage == nil {
		return p, refuse(model.CodeInvalid, "The pool keeps no disk of "+p.vm+".", "")
	}
	disks, err := v.storage.larger(definition.Disks, r)
	if err == nil {
		p.order.Disk, _, err = space(disks)
	}
	if err != nil {
		return p, refuse(model.CodeInvalid, d.sentence(err.Error()), "")
	}
	if p.order.Disk.Extents <= c.Disk.Extents {
		why := fmt.Sprintf("No disk of %s became larger by %d KiB or more. Make its device larger first, or say which disk is to have what size.", p.vm, disks.Extent>>10)
		return p, refuse(model.CodeInvalid, why, p.command+" xvda 20G")
	}
	definition.Disks = disks
	text, err := json.Marshal(definition)
	if err != nil {
		return p, refuse(model.CodeInvalid, err.Error(), "")
	}
	p.order.Number, p.order.Data = documentDefinition, string(text)
	homes := map[model.NodeID]string{}
	for rest := c.InSync; !rest.Empty(); rest = rest.Without(rest.First()) {
		homes[rest.First()] = d.memberName(rest.First())
	}
	p.prepare = func(ctx context.Context) error {
		for id, name := range homes {
			if err := d.prepare(ctx, id, &growth{VM: c.VM, Disks: disks}); err != nil {
				return fmt.Errorf("%s cannot have larger disks of %s: %w", name, p.vm, err)
			}
		}
		return nil
	}
	key := model.DocumentKey{VM: c.VM, Number: documentDefinition}
	revision := d.node.Pool().Document(key).Revision
	p.renew = func(order *model.Order) bool {
		before := order.Expect
		order.Expect = d.node.Pool().VM(c.VM).Gen
		return order.Expect != before && d.node.Pool().Document(key).Revision == revision
	}
	return p, nil
}

// larger returns the disks with the sizes that they are to have.
func (s *storage) larger(present *hypervisor.Disks, r *v1.Grow) (*hypervisor.Disks, error) {
	l, found := present.Layout(), false
	for i, one := range present.All() {
		size, named := one.Size, r.Disk != "" && (r.Disk == one.Name || len(l.Sizes) == 1 && one.Name == "")
		found = found || named
		sector := int64(max(one.Properties.SectorSize, disk.Sector))
		if named {
			if size = int64(r.Bytes); size%sector != 0 {
				return nil, fmt.Errorf("disk %s of %s has sectors of %d bytes, and %d is no multiple of that", r.Disk, s.head.Name, sector, size)
			}
		} else if s.disks[i].own != "" && r.Disk == "" {
			there, err := s.disks[i].present(s.v.d.cfg.Disks.Way)
			if err != nil {
				return nil, err
			}
			size = max(size, there/sector*sector)
		}
		var err error
		if l, err = l.Grow(i, size); err != nil {
			return nil, err
		}
	}
	if r.Disk != "" && !found {
		return nil, fmt.Errorf("there is no disk %s of %s", r.Disk, s.head.Name)
	}
	grown := *present
	grown.Size, grown.More, grown.Runs = l.Sizes[0], slices.Clone(present.More), l.Runs
	for i := range grown.More {
		grown.More[i].Size = l.Sizes[i+1]
	}
	return &grown, nil
}

// present returns how large the device is that the guest brought. One from which the guest was led away is as large as
// what is below.
func (d *served) present(way DiskWay) (size int64, err error) {
	path := d.own
	if way != nil && way.Stepped(d.name) {
		if path, err = way.Below(d.name, d.own); err != nil {
			return 0, err
		}
	}
	return device.SizeOf(path)
}

// prepare has a home make its copy ready for larger disks.
func (d *Daemon) prepare(ctx context.Context, home model.NodeID, g *growth) error {
	r, err := d.question(ctx, home, question{Grow: g})
	switch {
	case err != nil:
		return err
	case r.Grow == nil:
		return errors.New("its daemon is older, and does not know how")
	case *r.Grow != "":
		return errors.New(*r.Grow)
	}
	return nil
}

// growth is what a home is asked to prepare for.
type growth struct {
	VM    model.VMID        `json:"vm"`
	Disks *hypervisor.Disks `json:"disks"`
}

// growTime is how long that may take: a device that cannot blank itself is written to.
const growTime = 24 * time.Hour

// ready makes this host's copy ready for larger disks, and returns why that is not possible.
func (g *growth) ready(d *Daemon) error {
	places := make(chan disk.Place, 1)
	var larger *storage
	err := d.inLoop(func() {
		v := d.vm(g.VM)
		if v == nil || v.storage == nil || g.Disks == nil {
			return
		}
		larger = v.newStorage(g.Disks)
		v.storage.opener.add(func() {
			place := larger.place
			for i, one := range v.storage.place.Disks {
				place.Disks[i].Path = one.Path
			}
			places <- place
		})
	})
	if err != nil {
		return err
	}
	if larger == nil {
		return errors.New("it has no copy of them")
	}
	place := <-places
	return d.allowWrites(g.VM, place, func() error { return disk.Prepare(place, larger.head) })
}

// become takes over a changed definition. The copy is one of larger disks when it is opened next.
func (s *storage) become(described *hypervisor.Disks) {
	next := s.v.newStorage(described)
	if next == nil {
		return
	}
	for i := range next.disks {
		if one := &next.disks[i]; !one.properties.Known() { // an earlier release drops them when it grows a disk
			one.properties = s.disks[i].properties
		}
	}
	grew := !next.head.Is(s.head)
	s.head, s.disks, s.parts = next.head, next.disks, next.parts
	s.opener.add(func() {
		s.place.Parts = next.parts
		for i, one := range next.place.Disks {
			s.place.Disks[i].Size, s.place.Disks[i].Thin = one.Size, one.Thin
		}
	})
	if !grew {
		return
	}
	if s.grew = s.front != nil; s.v.instance == nil {
		s.enlarge() // for the twin: what it wants waits
	}
}

// enlarge gives the guest the new sizes, once requests for all of them are taken.
func (s *storage) enlarge() {
	if !s.grew || s.front == nil {
		return
	}
	s.grew = false
	disks, way := s.disks, s.v.d.cfg.Disks.Way
	for i, e := range s.front.exports {
		e.Grow(disks[i].size)
	}
	if way == nil {
		return
	}
	grow := func() {
		for _, one := range disks {
			s.v.failed("give the guest its larger disk", way.Grow(one.name, one.own, one.size))
		}
	}
	s.opener.add(func() { go grow() }) // once the guest was led to its disks, and beside the opener, for which its requests may have to wait
}
