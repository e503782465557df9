package backup

import (
	"cmp"
	"crypto/rand"
	"slices"
	"strings"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/core/node"
	"holdfast/xen/pool/policyfile"
)

// Record is a VM's document about its scheduled backups, or about its scheduled snapshots.
type Record struct {
	// ID is random, and marks the backups of this VM. Another VM of the same name, here or in another pool, has another one.
	ID string `json:"id"`
	// Standing is that of the first destination, and Further has those of the others. A release that knows only one destination
	// drops Further, after which their backups are due at once.
	Standing
	Further []Standing `json:"further,omitempty"`
	// HadBackups says that there are some, although the record no longer has their destination.
	HadBackups bool `json:"hadBackups,omitempty"`
	// Mounts are those of the folders that were used last, the oldest first.
	Mounts []Mount `json:"mounts,omitempty"`
}

// Standing is how a VM's backups to one destination are doing.
type Standing struct {
	// To is the destination. It is empty if the schedule has no other.
	To string `json:"to,omitempty"`
	// Since is when the schedule was turned on, or got this destination as a further one; zero: it is off.
	Since time.Time `json:"since,omitzero"`
	// Last is the newest backup. It is in another destination if this one has just replaced that.
	Last Stored `json:"last,omitzero"`
	// Failure says why no later one was stored; empty: nothing is known to be wrong.
	Failure string `json:"failure,omitempty"`
	// Verified is when a backup was last read back and checked; zero: never.
	Verified time.Time `json:"verified,omitzero"`
	// NotPruned says why the backups before Last were not deleted, in the form of Failure.
	NotPruned string `json:"notPruned,omitempty"`
	// LostSince is the instant of the first backup that has lost the same sectors as Last; zero: that has lost none.
	LostSince time.Time `json:"lostSince,omitzero"`
	// NoRetry is the last attempt, if it was cancelled or lacks only evidence. It is not repeated before the schedule's next time.
	NoRetry Attempt `json:"noRetry,omitzero"`
}

// Attempt says when a backup to a destination was attempted.
type Attempt struct {
	Time time.Time `json:"time"`
	To   string    `json:"to"`
}

// Stored describes a backup that its destination has accepted.
type Stored struct {
	Time  time.Time `json:"time"` // the instant that its disks show
	Bytes int64     `json:"bytes"`
	To    string    `json:"to"`
	Host  string    `json:"host"`
	// Verified says that it was read back, and matched its checksum.
	Verified bool `json:"verified,omitempty"`
	// Lost describes the sectors that it has as zeros, because no copy had them intact.
	Lost string `json:"lost,omitempty"`
}

func newID() string {
	const idLength = 10 // 50 bits
	return strings.ToLower(rand.Text()[:idLength])
}

func recordKey(vm model.VMID) model.DocumentKey {
	return model.DocumentKey{VM: vm, Number: node.DocumentBackups}
}

// Read returns a VM's record, which is zero if the VM has never had a schedule.
func Read(n node.Documents, vm model.VMID) Record { return ofBackups.read(n, vm) }

func (r Record) standings() []Standing { return append([]Standing{r.Standing}, r.Further...) }

// At returns the standing of a destination. That of one which the record does not have is zero, and changes to it are lost.
func (r *Record) At(to string) *Standing {
	if r.To == "" || r.To == to {
		return &r.Standing
	}
	return cmp.Or(r.further(to), &Standing{})
}

func (r *Record) further(to string) *Standing {
	if i := slices.IndexFunc(r.Further, func(s Standing) bool { return s.To == to }); i >= 0 {
		return &r.Further[i]
	}
	return nil
}

// HasBackups reports whether a schedule has ever stored one.
func (r Record) HasBackups() bool {
	return r.HadBackups || slices.ContainsFunc(r.standings(), func(s Standing) bool { return s.Last.To != "" })
}

// Following returns the record with a standing for each destination of a schedule, and whether that is a change.
func (r Record) Following(s policyfile.Schedule, now time.Time) (_ Record, changed bool) {
	before, names := r, s.Destinations()
	if len(names) == 0 {
		r.Standing, r.Further = Standing{Last: r.Last, Verified: r.Verified}, nil
	} else {
		if r.ID == "" {
			r.ID = newID()
		}
		standings := r.standingsOf(names, now)
		r.Standing, r.Further = standings[0], standings[1:]
	}
	if before.HasBackups() && !r.HasBackups() {
		r.HadBackups = true
	}
	return r, !slices.Equal(r.standings(), before.standings())
}

// standingsOf returns those of some destinations. One that replaces the first takes over its standing, so that a backup stays overdue
// until one is stored.
func (r Record) standingsOf(names []string, now time.Time) (standings []Standing) {
	r.To = cmp.Or(r.To, r.Last.To)
	if !slices.Contains(names, r.To) && r.further(names[0]) == nil {
		r.To = names[0]
	}
	for _, name := range names {
		var standing Standing
		if name == r.To {
			standing = r.Standing
		} else if further := r.further(name); further != nil {
			standing = *further
		}
		standing.To, standing.Since = name, cmp.Or(standing.Since, now.UTC())
		standings = append(standings, standing)
	}
	if len(standings) == 1 {
		standings[0].To = ""
	}
	return standings
}

const (
	// minGrace is the least time for which a backup may be late, so that a short interval outlasts a failover.
	minGrace = 5 * time.Minute
	// maxSkew is how far in the future the last backup may be before its time counts as that of a wrong clock.
	maxSkew = time.Hour
)

// Next returns when the next backup is due. A time that is not after now means at once.
func (r Standing) Next(s policyfile.Schedule, now time.Time) time.Time {
	to, last := r.Last.To, r.Last.Time
	if r.NoRetry.To == s.To {
		to, last = r.NoRetry.To, r.NoRetry.Time
	}
	if to != s.To || last.Sub(now) > maxSkew {
		return now
	}
	return s.After(last.In(now.Location()))
}

// Overdue reports whether there has been no backup for one and a half intervals. The half is the time for making one.
func (r Standing) Overdue(s policyfile.Schedule, now time.Time) bool {
	limit := s.Every + max(s.Every/2, minGrace)
	return s.To != "" && !r.Since.IsZero() && now.Sub(r.Since).Abs() > limit && now.Sub(r.Last.Time).Abs() > limit
}

// Possible reports whether a VM has disks that can be backed up.
func Possible(n *node.Node, c *pool.Config) bool {
	definition, _ := n.Definition(c.VM)
	return definition.Disks != nil && !c.Shared
}

// Host returns the host that backs up a VM. For one that is off, that is the first of some candidates that has all of its data.
func Host(c *pool.Config, candidates ...model.NodeID) model.NodeID {
	if !c.Off {
		return c.Primary
	}
	if c.Level == model.LevelFT { // the secondary may lack the last writes of the shutdown
		candidates = nil
	}
	for _, id := range append(candidates, c.Primary) {
		if c.InSync.Has(id) {
			return id
		}
	}
	return c.InSync.First()
}
