package storage

import (
	"fmt"
	"slices"

	"holdfast/xen/machine/program"
)

// Needs are the least sizes of the partitions with which a disk joins arrays, by their numbers.
type Needs map[int]int64

// Member is a plan for a disk that is to join existing arrays. It only makes the partitions.
type Member struct {
	target
	systemSize string   // for sfdisk
	existing   *Table   // set if the disk is in use, and keeps its partitions
	reused     []Volume // the partitions of that table which are overwritten
}

// bootBytes is where the system partition begins.
const bootBytes = (1 + 1 + 512) * mib

// NewMember plans to erase a disk from Usage.Survey. If it needs a system partition, systemBytes is the size of that on the other half.
func NewMember(d Disk, needs Needs, systemBytes int64, destroy bool) (*Member, error) {
	if d.Unavailable != "" {
		return nil, fmt.Errorf("%s cannot be used: %s", d.Name(), d.Unavailable)
	}
	m := &Member{target: target{Disk: d, system: needs[SystemPartition] > 0, copies: needs[CopiesPartition] > 0}}
	needed := backupTableBytes + needs[CopiesPartition]
	switch {
	case !m.system:
		needed += mib
	case m.copies || bootBytes+systemBytes+mib <= d.Bytes:
		needed += bootBytes + systemBytes
		m.systemSize = fmt.Sprint(systemBytes / d.SectorBytes)
	default: // the other half may be larger than the array
		needed += bootBytes + needs[SystemPartition]
		m.systemSize = "+"
	}
	if d.Bytes < needed {
		return nil, fmt.Errorf("%s is too small: it needs %d MiB more", d, (needed-d.Bytes+mib-1)/mib)
	}
	if !destroy && slices.ContainsFunc(d.Volumes, Volume.protected) {
		return nil, fmt.Errorf("%s has %s, so %w", d.Name(), d.Contents(), ErrProtected)
	}
	return m, nil
}

// CompleteMember plans for a system disk that is in some of its arrays already, as after an interruption or a reinstallation. needs
// has the partitions for the others. Only that for copies may be missing.
func (u *Usage) CompleteMember(run program.Runner, b Device, needs Needs, destroy bool) (*Member, error) {
	m := &Member{target: target{Disk: b.Disk(), copies: needs[CopiesPartition] > 0}}
	var err error
	if m.existing, err = ReadTable(run, m.Disk); err != nil {
		return nil, err
	}
	if !m.existing.HasSystem() {
		return nil, fmt.Errorf("%s cannot be used: it is in use", b.Name)
	}
	if u.err != nil {
		return nil, u.err
	}
	for number := EFIPartition; number <= CopiesPartition; number++ {
		room := m.existing.Bytes(number)
		if room == 0 && number == CopiesPartition {
			room = m.existing.FreeBytes()
		}
		if room < needs[number] {
			return nil, fmt.Errorf("%s is too small: it needs %d MiB more", m.Disk, (needs[number]-room+mib-1)/mib)
		}
		i := slices.IndexFunc(b.Children, func(child Device) bool { return child.Path == m.Partition(number) })
		if needs[number] == 0 || i < 0 && m.existing.Bytes(number) == 0 {
			continue
		}
		v := Volume{Path: m.Partition(number), Name: m.existing.entry(number).Name} // the kernel may not know it yet
		if i >= 0 {
			if obstacle := u.obstacle(b.Children[i]); obstacle != "" {
				return nil, fmt.Errorf("%s cannot be used: %s", v.Path, obstacle)
			}
			v = surveyVolume(run, v.Path)
		}
		if !destroy && (v.protected() || !v.replaceable()) {
			return nil, fmt.Errorf("%s has %s, so %w", v.Path, describe([]Volume{v}), ErrProtected)
		}
		m.reused = append(m.reused, v)
	}
	return m, nil
}

func (m *Member) appendsCopies() bool {
	return m.existing != nil && m.copies && m.existing.Bytes(CopiesPartition) == 0
}

// String says what is erased, with a line for each thing.
func (m *Member) String() (text string) {
	if m.existing == nil {
		return fmt.Sprintf("ERASE %s: %s\n", m.Disk, m.Contents())
	}
	for _, v := range m.reused {
		text += fmt.Sprintf("ERASE only %s on %s: %s\n", v.Path, m.Disk, describe([]Volume{v}))
	}
	if m.appendsCopies() {
		text += fmt.Sprintf("ERASE only the space after the last partition on %s\n", m.Disk)
	}
	return text
}

// ErasesData reports whether more is erased than what an interrupted attempt leaves.
func (m *Member) ErasesData() bool { return hasData(m.Volumes) || hasData(m.reused) }

// ErasesData reports whether more is erased than what an interrupted attempt leaves.
func (p *Plan) ErasesData() bool {
	return slices.ContainsFunc(p.targets, func(t target) bool { return hasData(t.erased()) })
}

func hasData(volumes []Volume) bool {
	return slices.ContainsFunc(volumes, func(v Volume) bool { return v.protected() || v.Installed || !v.replaceable() })
}

// Apply leaves the needed partitions without signatures.
func (m *Member) Apply(run program.Runner) error {
	if m.existing == nil {
		return m.erase(run, m.systemSize)
	}
	if m.appendsCopies() {
		script := fmt.Sprintf("%s: name=%s, type=linux\n", m.Partition(CopiesPartition), nameNew)
		if err := m.existing.edit(run, script, "--wipe-partitions=always", "--append"); err != nil {
			return err
		}
	} else if m.copies {
		if err := m.existing.tellKernel(run); err != nil {
			return err
		}
	}
	for _, v := range m.reused {
		partition := target{Disk: Disk{Path: v.Path, Volumes: []Volume{v}}}
		if err := release(run, partition); err != nil {
			return err
		}
		if err := wipe(run, partition); err != nil {
			return err
		}
		settle(run)
	}
	return nil
}
