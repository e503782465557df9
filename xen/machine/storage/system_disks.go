package storage

// SystemDisks returns the disks that get the system.
func (p *Plan) SystemDisks() (disks []Disk) {
	for _, t := range p.targets {
		if t.system {
			disks = append(disks, t.Disk)
		}
	}
	return disks
}
