package disk

import (
	"errors"

	"holdfast/engine/model"
	"holdfast/xen/disk/device"
	"holdfast/xen/disk/sums"
)

// CloneTo is device.Clone from the copy, and returns the checksums of the range. It verifies none of them, but it refuses a range
// with a known bad block as unsupported, so that the caller reads it and gets the error.
func (c *Copy) CloneTo(to device.Device, toAt, at, size int64) ([]sums.Sum, error) {
	s, _, _ := c.span(at, int(size))
	c.judgeFirstUse(s)
	c.busy.take(s)
	defer c.busy.release(s)
	if len(c.holes.within(s)) > 0 {
		return nil, errors.ErrUnsupported
	}
	if err := c.see(s); err != nil {
		return nil, err
	}
	return cloneSummed(to, c.data, c.sums.Sums, toAt, at, size)
}

// CloneTo is like Copy.CloneTo. A bad block keeps the checksum that it does not match.
func (c *Closed) CloneTo(to device.Device, toAt, at, size int64) ([]sums.Sum, error) {
	known, err := cloneSummed(to, c.data, c.sums, toAt, at, size)
	c.correct(at/sums.Block, known)
	return known, err
}

func cloneSummed(to, from device.Device, table *sums.Sums, toAt, at, size int64) ([]sums.Sum, error) {
	from, fromAt := locate(from, at, size)
	if from == nil {
		return nil, errors.ErrUnsupported
	}
	if err := device.Clone(to, from, toAt, fromAt, size); err != nil {
		return nil, err
	}
	known := make([]sums.Sum, size/sums.Block)
	return known, table.Read(at/sums.Block, known)
}

// CloneFrom is device.Clone.
func (j *joined) CloneFrom(from device.Device, toAt, fromAt, size int64) error {
	to, toAt := locate(j, toAt, size)
	return device.Clone(to, from, toAt, fromAt, size)
}

// locate returns the disk that has all of a range, and the position on it. It returns nil if no single disk has.
func locate(d device.Device, at, size int64) (device.Device, int64) {
	j, several := d.(*joined)
	if !several {
		return d, at
	}
	for _, p := range j.parts {
		if p.At <= at && at+size <= p.At+p.Size {
			return j.disks[p.Disk], p.From + at - p.At
		}
	}
	return nil, 0
}

// NewClosed returns a reader for one disk and its checksums, which belong to no copy.
func NewClosed(data, checksums device.Device) *Closed {
	return &Closed{data: data, sums: sums.NewSequential(checksums), extent: data.Size(), unreliable: model.NewBitmap(1), changes: &changeTable{}}
}
