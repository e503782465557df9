package space

import (
	"errors"

	"golang.org/x/sys/unix"

	"holdfast/xen/disk/device"
)

// allocation is what a file or device takes, in bytes.
type allocation struct {
	size      int64
	allocated int64 // on XFS, with the blocks that are already set aside for copy-on-write
	data      int64 // what is written or shared
	shared    int64
}

type measurer func(path string) (allocation, error)

// worstAllocationOf takes all blocks for shared data. It does not list the extents, of which a disk can have millions.
func worstAllocationOf(path string) (a allocation, err error) {
	var stat unix.Stat_t
	if err := unix.Stat(path, &stat); err != nil {
		return a, err
	}
	if stat.Mode&unix.S_IFMT == unix.S_IFBLK {
		a.data, err = device.SizeOf(path)
	}
	if stat.Mode&unix.S_IFMT == unix.S_IFREG {
		a.size, a.allocated = stat.Size, stat.Blocks*512
		a.data, a.shared = min(a.size, a.allocated), a.allocated
	}
	return a, err
}

func allocationOf(path string) (allocation, error) {
	a, err := worstAllocationOf(path)
	if err != nil || a.size == 0 {
		return a, err
	}
	a.data, a.shared = 0, 0
	err = device.Extents(path, func(e device.Extent) {
		if e.Shared {
			a.shared += e.Length
		}
		if e.Shared || !e.Unwritten {
			a.data += e.Length
		}
	})
	if errors.Is(err, errors.ErrUnsupported) {
		a.data, err = a.allocated, nil
	}
	return a, err
}

// snapshotBytes estimates the space that only snapshots use. It leaves out files that cannot be read.
func (l *Ledger) snapshotBytes() (bytes int64) {
	seen := samples{}
	for path := range l.disks() {
		if l.isLocal(path) {
			seen.add(path)
		}
	}
	for _, path := range filesBelow(l.cfg.Snapshots) {
		bytes += seen.add(path)
	}
	return bytes
}

// sampleBytes is the distance between the positions that stand for shared space. A list of all extents would not fit into dom0.
const sampleBytes = 256 << 10

// samples is a sparse bitmap of such positions in a file system.
type samples map[int64]uint64

// add returns the bytes of a file that no earlier one has.
func (s samples) add(path string) (bytes int64) {
	err := device.Extents(path, func(e device.Extent) {
		if !e.Shared {
			bytes += e.Length
			return
		}
		for i := (e.Physical + sampleBytes - 1) / sampleBytes; i*sampleBytes < e.Physical+e.Length; i++ {
			if bit := uint64(1) << (i % 64); s[i/64]&bit == 0 {
				s[i/64] |= bit
				bytes += sampleBytes
			}
		}
	})
	if err != nil {
		a, _ := allocationOf(path)
		return a.allocated
	}
	return bytes
}
