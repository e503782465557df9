package drives

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"holdfast/xen/machine/hostprep"
	"holdfast/xen/machine/storage"
)

// startAfresh returns the way to other disks for the file system on a device, which cannot move to them.
func (j *job) startAfresh(device string) string {
	how := "remove the disks for copies from this host, and use the new ones for copies"
	if drive, _ := j.locate(device); slices.Contains(j.uses(drive), useSystem) {
		how = "install this host again with the new disks, because the copies share their disk with the system"
	}
	return "While the pool is redundant, " + how + ". The copies are then made anew from the other host"
}

func (j *job) planCopies() error {
	c, err := j.FindCopies(nil)
	if err != nil {
		return err
	}
	works := c.Device != "" && !c.Dead
	givenUp := slices.Contains(c.Disks, j.old.Path) || j.destroy && slices.ContainsFunc(j.disks, func(d storage.Device) bool {
		return slices.Contains(c.Disks, d.Path)
	})
	switch {
	case works && j.arrayAt(c.Device) != nil:
		return j.planRebuildOfCopies(j.arrayAt(c.Device))
	case works && len(j.disks) == 1 && c.Device == j.disks[0].Disk().Partition(storage.CopiesPartition):
		j.keepCopies()
		j.say("The copies of VMs are on %s already.", j.names())
		return nil
	case works:
		return fmt.Errorf("the file system for copies on %s works, and is not on an array. %s", c.Device, j.startAfresh(c.Device))
	case c.UUID == "":
		return errors.New("this machine has no file system for copies that Holdfast has set up")
	case c.Lost() || givenUp:
		return j.planNewCopies(c)
	case slices.Equal(c.Disks, paths(j.disks)):
		j.keepCopies()
		j.then(j.MountCopiesNow)
		j.say("The file system for copies on %s is mounted again.", j.names())
		return nil
	}
	return fmt.Errorf("the file system for copies is not mounted, but is still on %s. Choose that to mount it, or name it as the disk "+
		"that is replaced (--replace) to give it up", strings.Join(c.Disks, " and "))
}

// keepCopies completes an attempt that was interrupted after its file system was recorded.
func (j *job) keepCopies() {
	for _, d := range j.disks {
		if len(d.Children) > 0 {
			j.then(func() error { return storage.KeepCopies(j.Run, d.Disk()) })
		}
	}
}

func (j *job) planNewCopies(old *hostprep.Copies) error {
	for _, d := range j.disks {
		if err := j.checkUnshared(d); err != nil {
			return err
		}
	}
	plan, err := j.PlanNewCopies(paths(j.disks), j.destroy)
	if err != nil {
		return err
	}
	j.erasure, j.erasesData = plan.String(), plan.ErasesData()
	j.then(func() error { return j.ReplaceCopies(old, plan) })
	j.say("The old file system for copies is given up, and the copies are made anew from the other host.")
	return nil
}
