package disk

import "holdfast/xen/disk/device"

// Progress is device.ProgressOf for the whole copy. It is that of the most stalled device that is in use, because one that works must
// not excuse another that hangs. The write-intent log stands for the other files in its folder.
func (c *Copy) Progress() device.Progress {
	disks := []device.Device{c.data}
	if j, several := c.data.(*joined); several {
		disks = j.disks
	}
	all := device.ProgressOf(c.intentLogDevice)
	for _, d := range disks {
		if _, removed := d.(nullDevice); removed {
			continue
		}
		if one := device.ProgressOf(d); one.Busy && (!all.Busy || one.At.Before(all.At)) {
			all = one
		}
	}
	return all
}
