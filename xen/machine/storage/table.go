package storage

import (
	"encoding/json"
	"fmt"
	"slices"

	"holdfast/xen/machine/program"
)

// Table is the partition table of a disk, which may be in use.
type Table struct {
	disk       Disk
	partitions []tableEntry
}

// tableEntry is a partition as sfdisk lists it, in sectors.
type tableEntry struct {
	Node, Name  string
	Start, Size int64
}

// ReadTable reads the partition table of a disk that has one.
func ReadTable(run program.Runner, d Disk) (*Table, error) {
	output, err := run("", "sfdisk", "--json", d.Path)
	if err != nil {
		return nil, err
	}
	var dump struct {
		PartitionTable struct{ Partitions []tableEntry }
	}
	if err := json.Unmarshal([]byte(output), &dump); err != nil {
		return nil, fmt.Errorf("read the partitions of %s: %w", d.Name(), err)
	}
	return &Table{d, dump.PartitionTable.Partitions}, nil
}

// entry returns the zero value for a partition that does not exist.
func (t *Table) entry(number int) tableEntry {
	if i := slices.IndexFunc(t.partitions, func(e tableEntry) bool { return e.Node == t.disk.Partition(number) }); i >= 0 {
		return t.partitions[i]
	}
	return tableEntry{}
}

// Bytes returns the size of a partition, or 0 if it does not exist.
func (t *Table) Bytes(number int) int64 { return t.entry(number).Size * t.disk.SectorBytes }

// HasSystem reports whether the installer has made it for a system disk.
func (t *Table) HasSystem() bool {
	return t.entry(biosPartition).Name == nameBIOS && t.entry(EFIPartition).Name == nameEFI && t.entry(SystemPartition).Name == nameSystem
}

// EndsWithCopies reports whether the last partition on the disk is Holdfast's for copies.
func (t *Table) EndsWithCopies() bool {
	e := t.entry(CopiesPartition)
	return (e.Name == nameCopies || e.Name == nameNew) && (e.Start+e.Size)*t.disk.SectorBytes == t.endBytes()
}

func (t *Table) endBytes() (end int64) {
	for _, e := range t.partitions {
		end = max(end, (e.Start+e.Size)*t.disk.SectorBytes)
	}
	return end
}

// backupTableBytes is what a GPT takes at the end of a disk with sectors of 512 bytes.
const backupTableBytes = 33 * 512

// FreeBytes returns how much room there is after the last partition.
func (t *Table) FreeBytes() int64 { return t.disk.Bytes - backupTableBytes - t.endBytes() }

// GrowCopies extends the partition for copies to the end of the disk.
func (t *Table) GrowCopies(run program.Runner) error {
	return t.edit(run, ", +\n", "--wipe-partitions=never", "-N", fmt.Sprint(CopiesPartition))
}

// edit changes the partition for copies. The kernel cannot read the whole table again while the disk is in use.
func (t *Table) edit(run program.Runner, script string, options ...string) error {
	args := append([]string{"--quiet", "--lock", "--no-reread", "--no-tell-kernel", "--wipe=never"}, options...)
	if _, err := run(script, "sfdisk", append(args, t.disk.Path)...); err != nil {
		return err
	}
	return t.tellKernel(run)
}

func (t *Table) tellKernel(run program.Runner) error {
	settle(run)
	defer settle(run)
	return run.Do("partx", "--update", "--nr", fmt.Sprintf("%d:%[1]d", CopiesPartition), t.disk.Path)
}

// KeepCopies gives a disk's new partition for copies, if it has one, the name that protects it.
func KeepCopies(run program.Runner, d Disk) error {
	t, err := ReadTable(run, d)
	if err != nil || t.entry(CopiesPartition).Name != nameNew {
		return err
	}
	return nameAsCopies(run, d.Path)
}
