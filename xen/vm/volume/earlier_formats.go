package volume

import (
	"errors"
	"slices"

	"holdfast/xen/disk"
	"holdfast/xen/hypervisor"
)

// recoverProperties returns the properties that an earlier release did not record, by disk. That needs the devices which the guest
// brought, so on other hosts it returns nil.
func (o *opener) recoverProperties(definition hypervisor.Definition, disks []guestDisk, domain hypervisor.Domain) []hypervisor.DiskProperties {
	if slices.ContainsFunc(disks, func(d guestDisk) bool { return d.properties.Known() || d.Own == "" }) {
		return nil
	}
	spec, err := o.cfg.Toolstack.Parse(definition)
	if err != nil || len(spec.Disks) != len(disks) {
		return nil // Create reports it
	}
	told, err := toldProperties(domain)
	found := make([]hypervisor.DiskProperties, len(disks))
	for i, config := range spec.Disks {
		path := o.access.Resolve(disks[i].file, o.place.Disks[i].Path)
		p, failure := o.cfg.describe(path, config, told[config.Name])
		if !o.onBacking(i) { // the pool has booted the guest since, and that release had only one sector size
			p.SectorSize = disk.Sector
		}
		found[i], err = p, errors.Join(err, failure)
	}
	if err != nil {
		o.env.Failed("find the properties of the disks", err)
		return nil
	}
	return found
}

// survey finds out, once, which extents really lack checksums. A copy of an earlier release has no record of that.
func (s *scrubber) survey() error {
	if s.surveyed {
		return nil
	}
	candidates := s.open.Unchecksummed()
	for batch := firstExtents(candidates, 0, surveyBatch); batch != nil; {
		if err := s.use(func(c *disk.Copy) error { return surveyExtents(c, batch) }); err != nil {
			return err
		}
		batch = firstExtents(candidates, batch[len(batch)-1]+1, surveyBatch)
	}
	s.surveyed = true
	return nil
}
