package archive

import (
	"archive/tar"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

const (
	// MaxLost is how many lost ranges a manifest may have.
	MaxLost = 4096
	// describedRanges is how many of them DescribeLost names.
	describedRanges = 3
	// lostOwner is the owner of a member that stands for one. The member is empty, and its group is the number of sectors. So a reader
	// that does not know of it takes it for a piece without data.
	lostOwner = "lost"
)

// Lost is a range of a disk that no copy had intact, and that was saved as zeros. It counts in sectors of 512 bytes of that disk.
type Lost struct {
	Disk    string `json:"disk"`
	Sector  int64  `json:"sector"`
	Sectors int64  `json:"sectors"`
}

// DescribeLost names the first few ranges and counts the rest, as in "sectors 4096 to 4103 of xvdb". It returns "" for none.
func DescribeLost(lost []Lost) string {
	var names []string
	var more int64
	for i, l := range lost {
		if i < describedRanges {
			names = append(names, fmt.Sprintf("%d to %d of %.32s", l.Sector, l.Sector+l.Sectors-1, l.Disk))
		} else {
			more += l.Sectors
		}
	}
	if more > 0 {
		names = append(names, fmt.Sprintf("%d more", more))
	}
	switch last := len(names) - 1; last {
	case -1:
		return ""
	case 0:
		return "sectors " + names[0]
	default:
		return "sectors " + strings.Join(names[:last], ", ") + " and " + names[last]
	}
}

// DescribeRange is DescribeLost for any bytes of a disk.
func DescribeRange(disk string, offset, size int64) string {
	return DescribeLost([]Lost{{Disk: disk, Sector: offset / sector, Sectors: (size + sector - 1) / sector}})
}

// Overlaps reports whether the range has any of some bytes of a disk.
func (l Lost) Overlaps(disk string, offset, size int64) bool {
	return l.Disk == disk && l.Sector*sector < offset+size && offset < (l.Sector+l.Sectors)*sector
}

// noteLost adds the range for which a member stands, if it does. validateLost refuses too many, or an invalid one.
func (m *Manifest) noteLost(h *tar.Header, disk int, offset int64) {
	if h.Uname == lostOwner && len(m.Lost) <= MaxLost {
		sectors, _ := strconv.ParseInt(h.Gname, 10, 64)
		m.Lost = append(m.Lost, Lost{Disk: m.Disks[disk].Name, Sector: offset / sector, Sectors: sectors})
	}
}

func (m *Manifest) validateLost() error {
	if len(m.Lost) > MaxLost {
		return fmt.Errorf("it has more than %d lost ranges", MaxLost)
	}
	for _, l := range m.Lost {
		i := slices.IndexFunc(m.Disks, func(d Disk) bool { return d.Name == l.Disk })
		if i < 0 || l.Sector < 0 || l.Sectors <= 0 || l.Sectors > m.Disks[i].Size/sector-l.Sector {
			return fmt.Errorf("its %d lost sectors from %d on are outside the disk %.32q", l.Sectors, l.Sector, l.Disk)
		}
	}
	return nil
}
