package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/engine/model"
	"holdfast/xen/core/events"
	"holdfast/xen/core/node"
	"holdfast/xen/disk/repository"
)

// The host that has stored a VM's last backup in a destination keeps checking it there. That backup has to be listed, and the pieces
// of all incremental ones have to be intact.

const (
	// lookInterval is how often a host lists a destination.
	lookInterval = 10 * time.Minute
	// readInterval is how often it reads those pieces of a VM whose turn has come.
	readInterval = 24 * time.Hour
	// maxUnread is how far that may fall behind, as while its host is down.
	maxUnread = 7 * readInterval
	// maxNamed bounds Check.Damaged.
	maxNamed = 3
)

// Checks is a VM's document about the backups that it has in folders and buckets.
type Checks struct {
	// Series is random, and marks its incremental backups as Record.ID does its tar files.
	Series string           `json:"series,omitempty"`
	In     map[string]Check `json:"in,omitempty"` // by destination
}

// Check is what was last found in a destination.
type Check struct {
	// Host has stored the last backup, in Place: see placeOf.
	Host  string `json:"host"`
	Place string `json:"place"`
	// Newest is the instant of the last scheduled backup, and Missing says that it is no longer there.
	Newest  time.Time `json:"newest,omitzero"`
	Missing bool      `json:"missing,omitempty"`

	// ReadUntil is how far the rotation has come; zero: there is no incremental backup.
	ReadUntil time.Time `json:"readUntil,omitzero"`
	// Stored counts the incremental backups, and Maintained is that count as of the last check of the pieces.
	Stored     uint64 `json:"stored,omitempty"`
	Maintained uint64 `json:"maintained,omitempty"`
	// Damaged names the newest of the DamagedCount backups that cannot be restored.
	Damaged      []string `json:"damaged,omitempty"`
	DamagedCount int      `json:"damagedCount,omitempty"`
	// Failure says why the pieces could not be checked, or the unused ones not be deleted.
	Failure string `json:"failure,omitempty"`
}

func checksKey(vm model.VMID) model.DocumentKey {
	return model.DocumentKey{VM: vm, Number: node.DocumentBackupChecks}
}

// ReadChecks returns those of a VM, in a map that the caller may change.
func ReadChecks(n node.Documents, vm model.VMID) Checks {
	checks := Checks{In: map[string]Check{}}
	n.Read(checksKey(vm), &checks)
	return checks
}

// Damage describes the backups that cannot be restored, or returns "". A missing one counts only while a schedule uses the destination.
func (c Check) Damage(scheduled bool) string {
	var found []string
	if c.Missing && scheduled {
		found = append(found, "the last scheduled backup is missing")
	}
	if names := slices.Clone(c.Damaged); len(names) > 0 {
		if more := c.DamagedCount - len(names); more > 0 {
			names = append(names, fmt.Sprintf("%d older ones", more))
		}
		found = append(found, "data is missing or damaged in "+events.List(names))
	}
	return strings.Join(found, ", and ")
}

// Neglect says why the pieces in a destination are not being checked or deleted, or returns "".
func (c Check) Neglect(destination string, now time.Time) string {
	if c.Failure == "" && !c.ReadUntil.IsZero() && now.Sub(c.ReadUntil) > maxUnread {
		return fmt.Sprintf("%s on %s: the checks are more than a week behind", destination, c.Host)
	}
	return c.Failure
}

// placeOf tells apart the disks that take turns at one mount point. Some file systems have only their device as their ID, so
// it also has when their root was created. It is "" if the folder cannot be reached.
func placeOf(d definition) string {
	if d.Folder == "" {
		return d.place()
	}
	var fs unix.Statfs_t
	var root unix.Statx_t
	point, err := folder(d.Folder).mountPoint()
	if err != nil || unix.Statfs(point, &fs) != nil || unix.Statx(unix.AT_FDCWD, point, 0, unix.STATX_BTIME, &root) != nil {
		return ""
	}
	return fmt.Sprintf("%s %x %d", d.Folder, fs.Fsid.Val, root.Btime.Sec)
}

// changeChecks writes the document of a VM, if change makes a difference. change runs in the loop; changeChecks does not.
func (s *Scheduler) changeChecks(ctx context.Context, vm model.VMID, name string, change func(*Checks)) error {
	errSame := errors.New("nothing has changed")
	err := s.node.Rewrite(ctx, func() (model.Command, error) {
		if s.node.FindVM(name) != vm {
			return model.Command{}, errGone
		}
		checks := ReadChecks(s.node, vm)
		change(&checks)
		command := s.node.Write(checksKey(vm), checks)
		if command.Data == s.node.Document(checksKey(vm)).Data {
			return command, errSame
		}
		return command, nil
	})
	if errors.Is(err, errSame) {
		return nil
	}
	return err
}

// findSeries returns the series of a job's VM, which gets one if it has none. It is not for the loop.
func (s *Scheduler) findSeries(j *job) (repository.Series, error) {
	series := repository.Series{VM: j.vm}
	err := s.changeChecks(j.ctx, j.number, j.vm, func(checks *Checks) {
		checks.Series = cmp.Or(checks.Series, newID())
		series.ID = checks.Series
	})
	return series, err
}

// beginChecks has this host check a backup that it has stored. If the pool cannot decide, the next backup does that. It is
// not for the loop.
func (s *Scheduler) beginChecks(j *job, stored result) {
	if stored.place == "" || j.isManual() && !stored.incremental {
		return
	}
	ctx, cancel := context.WithTimeout(s.node.Context(), model.CommandPatience)
	defer cancel()
	_ = s.changeChecks(ctx, j.number, j.vm, func(checks *Checks) {
		c := checks.In[j.To]
		if c.Place != stored.place {
			c.Newest, c.Missing = time.Time{}, false
		}
		c.Host, c.Place = j.host, stored.place
		if !j.isManual() {
			c.Newest, c.Missing = stored.instant.UTC(), false
		}
		if stored.incremental {
			if c.Stored++; c.ReadUntil.IsZero() {
				c.ReadUntil = time.Now().UTC()
			}
		}
		checks.In[j.To] = c
	})
	if stored.incremental { // at once, or after the check that is under way
		s.node.Post(func() { s.checkers[j.To] = checker{running: s.checkers[j.To].running} })
	}
}

// checked is a VM's part in the check of a destination.
type checked struct {
	Check
	number model.VMID
	repository.Series
}

// checker is what a host knows of its checks of a destination.
type checker struct {
	running bool
	next    time.Time
}

// startChecks begins those that are due.
func (s *Scheduler) startChecks() {
	n, now := s.node, time.Now()
	due := map[string][]checked{}
	for _, c := range n.VMs() {
		checks := ReadChecks(n, c.VM)
		for to, check := range checks.In {
			isOwn := check.Host == n.SelfName() || n.FindMember(check.Host) == model.NoNode && s.isHost(&c)
			if state := s.checkers[to]; isOwn && !state.running && !now.Before(state.next) {
				due[to] = append(due[to], checked{check, c.VM, repository.Series{VM: n.VMName(c.VM), ID: checks.Series}})
			}
		}
	}
	for to, vms := range due {
		s.checkers[to] = checker{running: true, next: now.Add(lookInterval)}
		host, mounts := n.SelfName(), knownMounts(n, n.VMs())
		go func() {
			s.checkDestination(to, vms, host, mounts)
			n.Post(func() { s.checkers[to] = checker{next: s.checkers[to].next} })
		}()
	}
}

// checkDestination runs outside the loop. Whatever it cannot record, the next check finds again.
func (s *Scheduler) checkDestination(to string, vms []checked, host string, mounts []Mount) {
	ctx := s.node.Context()
	d, err := s.cfg.Destinations.find(to)
	if errors.Is(err, errUndefined) || err == nil && d.place() == "" {
		for _, vm := range vms {
			_ = s.changeChecks(ctx, vm.number, vm.VM, func(checks *Checks) { delete(checks.In, to) })
		}
		return
	}
	var files map[string]File
	if err == nil {
		files, err = s.cfg.Destinations.scan(ctx, d, host, mounts)
	}
	if err == nil || isFull(err) {
		_, err = d.checkMounted(host, mounts)
	}
	place, listed := "", slices.Collect(maps.Values(files))
	if err == nil {
		place = placeOf(d)
	}
	for _, vm := range vms {
		found := vm.Check
		if place == vm.Place && !vm.Newest.IsZero() {
			found.Missing = !slices.ContainsFunc(listed, func(f File) bool { return f.VM == vm.VM && f.Time.Equal(vm.Newest) })
		}
		if !vm.ReadUntil.IsZero() && (vm.Maintained != vm.Stored || time.Since(vm.ReadUntil).Abs() > readInterval) {
			failure := err
			if failure == nil {
				failure = s.maintain(ctx, d, vm.Series, &found)
			}
			if found.Failure = ""; failure != nil {
				found.Failure = fmt.Sprintf("%s on %s: %s", to, host, strings.TrimSuffix(events.Reason(failure), "."))
			}
		}
		s.record(ctx, to, vm, found)
	}
}

// maintain checks the pieces of a VM, and deletes the unused ones. After a pause, it catches up in steps that a restart cannot undo.
func (s *Scheduler) maintain(ctx context.Context, d definition, series repository.Series, c *Check) error {
	now := time.Now().UTC()
	from := now.Add(-min(now.Sub(c.ReadUntil).Abs(), repository.Rotation))
	until := from.Add(min(now.Sub(from), 2*readInterval))
	return s.cfg.Destinations.withRepository(d, bucketAttempts, func(backups *repository.Repository) error {
		damaged, err := backups.Maintain(ctx, series, from, until)
		if err != nil && !errors.Is(err, repository.ErrRenamed) {
			return folder(d.place()).explain(err)
		}
		c.ReadUntil, c.Maintained, c.Damaged, c.DamagedCount = until, c.Stored, nil, len(damaged)
		for _, e := range slices.Backward(damaged[max(0, len(damaged)-maxNamed):]) {
			c.Damaged = append(c.Damaged, e.Name())
		}
		return err
	})
}

// record stores what a check has found, and announces new damage.
func (s *Scheduler) record(ctx context.Context, to string, before checked, found Check) {
	var announced string
	err := s.changeChecks(ctx, before.number, before.VM, func(checks *Checks) {
		c := checks.In[to]
		known := c.Damage(true)
		record := Read(s.node, before.number) // a later backup may have replaced it
		c.Missing = found.Missing && record.At(to).Last.Time.Equal(before.Newest)
		c.ReadUntil, c.Maintained, c.Failure = found.ReadUntil, found.Maintained, found.Failure
		c.Damaged, c.DamagedCount = found.Damaged, found.DamagedCount
		if announced = ""; known == "" {
			schedule := s.cfg.Placement.Policies().Schedule(s.node.DefinedName(before.number))
			announced = c.Damage(slices.Contains(schedule.Destinations(), to))
		}
		checks.In[to] = c
	})
	if err == nil && announced != "" {
		s.cfg.Events.Say(events.BackupDamaged, before.VM, "", to, announced)
	}
}
