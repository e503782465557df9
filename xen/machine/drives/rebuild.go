package drives

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"

	"holdfast/xen/machine/storage"
)

// arraySet has arrays by the number of the partition with which a disk is in them.
type arraySet map[int]*array

func (j *job) planSystem() error {
	root := j.arrayAt(j.MountedAt("/"))
	if root == nil {
		return errors.New("the system is not on a mirror. To get one, install this machine again on two disks")
	}
	if len(j.disks) > 1 {
		return errors.New("choose one disk for the system's mirror")
	}
	if err := j.checkVacancies(root); err != nil {
		return err
	}
	fresh := j.disks[0]
	i := slices.IndexFunc(root.members, func(b member) bool { return b.inSync() && b.drive.Path != "" && !j.isChosen(b.drive) })
	if i < 0 {
		return fmt.Errorf("%s is the remaining half of the mirror. Choose the new disk", fresh.Name)
	}
	table, err := storage.ReadTable(j.Run, root.members[i].drive.Disk())
	if err != nil {
		return err
	}
	if !table.HasSystem() || root.members[i].partition() != storage.SystemPartition {
		return errors.New("this mirror was not made by Holdfast's installer. Rebuild it with mdadm")
	}
	arrays, err := j.systemArrays(root)
	if err != nil {
		return err
	}
	j.removeFailed(arrays)
	if err := j.partition(arrays, table.Bytes(storage.SystemPartition)); err != nil {
		return err
	}
	// GRUB would read from a half that is being rebuilt as if it were complete, so it is installed before that begins.
	if b, joined := root.on(fresh); !joined || b.inSync() {
		j.then(func() error { return j.installBootLoader(root, fresh) })
	}
	j.join(arrays)
	j.say("%s gets the boot loader, and becomes half of the system's mirror.", fresh.Name)
	if arrays[storage.CopiesPartition] != nil {
		j.say("It also joins the array for copies.")
	}
	j.sayRemoveOld()
	return nil
}

// systemArrays returns those arrays on the system's disks that the new disk is to be in. A disk that has failed in one of them is
// replaced in the others too.
func (j *job) systemArrays(root *array) (arraySet, error) {
	shared := arraySet{}
	for _, half := range root.members {
		for _, a := range j.arrays {
			b, found := a.on(half.drive)
			// The partition for copies can be added later, but the disk would not boot without the other two.
			dispensable := j.isChosen(half.drive) || b.partition() == storage.CopiesPartition
			if !found || b.partition() == 0 || !a.running && dispensable {
				continue
			}
			if !a.running {
				return nil, fmt.Errorf("the array %s on %s is not running. Start it with mdadm --run %s", a.name, half.drive.Name, a.path())
			}
			shared[b.partition()] = a
		}
		if half.failed() && j.old.Path == "" {
			j.old = half.drive
		}
	}
	maps.DeleteFunc(shared, func(_ int, a *array) bool { return a.vacancies() <= 0 && !a.uses(j.old) && !a.uses(j.disks[0]) })
	return shared, nil
}

func (j *job) planRebuildOfCopies(a *array) error {
	if err := j.checkVacancies(a); err != nil {
		return err
	}
	if root := j.arrayAt(j.MountedAt("/")); root != nil && !root.uses(j.disks[0]) {
		shared := a.count(func(b member) bool { return root.uses(b.drive) }) > 0
		if shared && root.vacancies() > 0 || root.uses(j.old) {
			return errors.New("the copies share their disks with the system. Use the new disk for the system, which rebuilds both")
		}
	}
	arrays := arraySet{storage.CopiesPartition: a}
	j.removeFailed(arrays)
	if err := j.partition(arrays, 0); err != nil {
		return err
	}
	j.join(arrays)
	j.say("The array for copies is rebuilt onto %s.", j.names())
	j.sayRemoveOld()
	return nil
}

func (j *job) sayRemoveOld() {
	if j.old.Path != "" {
		j.say("Remove %s when the rebuild has ended.", j.old.Disk())
	}
}

// checkVacancies makes sure that an array has a place for each disk.
func (j *job) checkVacancies(a *array) error {
	joining := 0
	for _, d := range j.disks {
		if !a.uses(d) {
			joining++
		}
	}
	_, oldIsMember := a.on(j.old)
	switch {
	case joining == 0:
		return nil
	case a.level != "raid1" && a.level != "raid10":
		return fmt.Errorf("%s is a %s array, which Holdfast does not make. Rebuild it with mdadm", a.name, a.level)
	case j.old.Path != "" && !oldIsMember:
		return fmt.Errorf("%s is not in the array %s", j.old.Name, a.name)
	case a.uses(j.old) && a.vacancies() > 0:
		return fmt.Errorf("the array %s lacks a disk. Rebuild it before you replace %s", a.name, j.old.Name)
	case a.percent != nil && a.vacancies() <= 0:
		return fmt.Errorf("the array %s is being rebuilt. Wait until that has ended", a.name)
	case a.uses(j.old) && len(j.disks) > 1:
		return fmt.Errorf("choose one disk to replace %s", j.old.Name)
	case a.uses(j.old):
		return nil
	case a.vacancies() <= 0:
		return fmt.Errorf("the array %s lacks no disk. Name the one that is to be replaced (--replace)", a.name)
	case joining > a.vacancies():
		return fmt.Errorf("the array %s lacks only %d of its disks", a.name, a.vacancies())
	}
	return nil
}

func (j *job) removeFailed(arrays arraySet) {
	for _, number := range slices.Sorted(maps.Keys(arrays)) {
		a := arrays[number]
		if a.count(func(b member) bool { return b.detached }) > 0 {
			j.thenRun("mdadm", a.path(), "--fail", "detached")
		}
		if a.count(member.failed) > 0 {
			j.thenRun("mdadm", a.path(), "--remove", "failed")
		}
	}
}

// partition gives each disk the partitions for those arrays that it is not in yet.
func (j *job) partition(arrays arraySet, systemBytes int64) error {
	surveyed, err := j.usage.Survey(j.Run, paths(j.disks))
	if err != nil {
		return err
	}
	for _, d := range j.disks {
		needs, inService := storage.Needs{}, slices.Contains(j.uses(d), useSystem)
		for number, a := range arrays {
			if a.uses(d) {
				inService = true
				continue
			}
			needs[number] = a.neededBytes()
			for _, b := range a.members {
				if b.inSync() && b.drive.Path != "" && b.drive.SectorBytes != d.SectorBytes {
					return fmt.Errorf("%s has sectors of %d bytes, but the array %s needs %d", d.Name, d.SectorBytes, a.name, b.drive.SectorBytes)
				}
			}
		}
		if len(needs) == 0 {
			continue
		}
		var plan *storage.Member
		if inService {
			plan, err = j.usage.CompleteMember(j.Run, d, needs, j.destroy)
		} else if err = j.checkUnshared(d); err == nil {
			i := slices.IndexFunc(surveyed, func(s storage.Disk) bool { return s.Path == d.Path })
			if i < 0 {
				return fmt.Errorf("%s has disappeared", d.Name)
			}
			plan, err = storage.NewMember(surveyed[i], needs, systemBytes, j.destroy)
		}
		if err != nil {
			return err
		}
		j.erasure += plan.String()
		j.erasesData = j.erasesData || plan.ErasesData()
		j.then(func() error { return plan.Apply(j.Run) })
	}
	return nil
}

// join adds the disks' partitions to the arrays. md begins to rebuild an array that lacks a member, or one of whose members is replaced.
func (j *job) join(arrays arraySet) {
	for _, number := range slices.Sorted(maps.Keys(arrays)) {
		a := arrays[number]
		if number != storage.CopiesPartition {
			j.then(func() error { return j.rebuildAtOnce(a) })
		}
		for _, d := range j.disks {
			partition := d.Disk().Partition(number)
			fresh, joined := a.on(d)
			if !joined {
				j.thenRun("mdadm", a.path(), "--add", partition)
			}
			if old, _ := a.on(j.old); old.inSync() && !old.has("want_replacement") && !a.degraded && !fresh.hasSlot {
				j.thenRun("mdadm", a.path(), "--replace", old.path, "--with", partition)
			}
			if number == storage.CopiesPartition && (!joined || fresh.path == partition) {
				j.then(func() error { return storage.KeepCopies(j.Run, d.Disk()) })
			}
		}
	}
}

// rebuildAtOnce keeps an array that the machine boots from out of md's queue, until the next boot. md works on one array of a disk at
// a time, in no useful order, and a rebuild or a check of the copies takes hours. The machine might not boot meanwhile.
func (j *job) rebuildAtOnce(a *array) error {
	if err := os.WriteFile(j.sysfs(a.name, "md/sync_force_parallel"), []byte("1"), 0o644); err != nil {
		return fmt.Errorf("let the rebuild of %s begin at once: %w", a.name, err)
	}
	return nil
}
