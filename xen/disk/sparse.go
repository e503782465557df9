package disk

import (
	"slices"

	"holdfast/xen/disk/device"
	"holdfast/xen/disk/sums"
)

var blankSum = sums.Of(make([]byte, sums.Block))

// Sparse reports whether n bytes from a position on are known to be zeros without reading them.
func (c *Copy) Sparse(at, n int64) bool { return isSparse(c.data, c.sums, at, n) }

// isSparse asks the file system. The checksums have to agree, because file systems have been known to call fresh data a hole.
func isSparse(data device.Device, table *sums.Sums, at, n int64) bool {
	if !isHole(data, at, n) {
		return false
	}
	known := make([]sums.Sum, (at+n-1)/sums.Block-at/sums.Block+1)
	return table.Read(at/sums.Block, known) == nil && !slices.ContainsFunc(known, func(s sums.Sum) bool { return s != 0 && s != blankSum })
}

func isHole(data device.Device, at, n int64) bool {
	j, several := data.(*joined)
	if !several {
		return device.IsHole(data, at, n)
	}
	for _, p := range j.parts {
		if first, end := max(at, p.At), min(at+n, p.At+p.Size); first < end && !device.IsHole(j.disks[p.Disk], p.From+first-p.At, end-first) {
			return false
		}
	}
	return true
}
