package policyfile

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"holdfast/xen/member/setting"
)

const (
	keyBackupTo      = "backup-to"
	keyBackupEvery   = "backup-every"
	keyBackupAt      = "backup-at"
	keyBackupKeep    = "backup-keep"
	keyBackupDaily   = "backup-keep-daily"
	keyBackupWeekly  = "backup-keep-weekly"
	keyBackupMonthly = "backup-keep-monthly"

	keySnapshotEvery = "snapshot-every"

	day = 24 * time.Hour
)

// OnItsHosts is Schedule.To of a schedule for snapshots that is on. No destination can have that name.
const OnItsHosts = "its hosts"

// Schedule says when and where a VM is backed up, or when it gets a snapshot.
type Schedule struct {
	To    string        // the names of its destinations, with commas between them; empty: the schedule is off
	Every time.Duration // less than a day, or whole days
	At    string        // a time of day, as 02:00
	Keep  int           // at least 1

	// The last backup of so many days, weeks and months is kept too.
	Daily, Weekly, Monthly int
}

// Destinations returns the names in To.
func (s Schedule) Destinations() []string { return splitNames(s.To) }

func splitNames(list string) []string {
	return strings.FieldsFunc(list, func(r rune) bool { return r == ',' })
}

// Each returns a schedule for each destination.
func (s Schedule) Each() (each []Schedule) {
	for _, to := range s.Destinations() {
		s.To = to
		each = append(each, s)
	}
	return each
}

// Schedule returns that of a VM: its own settings, else those of its group, else the defaults.
func (p *Policies) Schedule(vm string) Schedule {
	own := p.VMs[vm]
	return scheduleOf(own, p.Groups[own[keyGroup]])
}

// GroupSchedule returns what the VMs of a group inherit.
func (p *Policies) GroupSchedule(group string) Schedule { return scheduleOf(nil, p.Groups[group]) }

// SnapshotSchedule is like Schedule, for snapshots.
func (p *Policies) SnapshotSchedule(vm string) Schedule {
	own := p.VMs[vm]
	return snapshotScheduleOf(own, p.Groups[own[keyGroup]])
}

// GroupSnapshotSchedule is like GroupSchedule, for snapshots.
func (p *Policies) GroupSnapshotSchedule(group string) Schedule {
	return snapshotScheduleOf(nil, p.Groups[group])
}

// HasBackupChoice reports whether a VM or its group sets backup-to, be it to off.
func (p *Policies) HasBackupChoice(vm string) bool { return p.setsForVM(vm, keyBackupTo) }

// HasHalfSchedule reports whether the policies say when to back up a VM or what to keep, but neither where to nor that it is off.
func (p *Policies) HasHalfSchedule(vm string) bool {
	return p.setsForVM(vm, keyBackupEvery, keyBackupAt, keyBackupKeep, keyBackupDaily, keyBackupWeekly, keyBackupMonthly) && !p.HasBackupChoice(vm)
}

// UsesDestination reports whether a VM or group has a name in its backup-to.
func (p *Policies) UsesDestination(name string) bool {
	return slices.ContainsFunc(p.ofVMsAndGroups(), func(s Settings) bool { return slices.Contains(splitNames(s[keyBackupTo]), name) })
}

// ResolveOff replaces the words that people use for backup-to=off, unless they name a destination. It returns them, sorted.
func (p *Policies) ResolveOff(isDestination func(name string) bool) (replaced []string) {
	for _, s := range p.ofVMsAndGroups() {
		word := s[keyBackupTo]
		isSynonym := word != "off" && slices.Contains([]string{"off", "no", "none", "false"}, strings.ToLower(word))
		if isSynonym && !isDestination(word) {
			s[keyBackupTo] = "off"
			replaced = append(replaced, word)
		}
	}
	slices.Sort(replaced)
	return slices.Compact(replaced)
}

func (p *Policies) ofVMsAndGroups() []Settings {
	return slices.AppendSeq(slices.Collect(maps.Values(p.VMs)), maps.Values(p.Groups))
}

// setsForVM reports whether a VM or its group has a value for one of some keys.
func (p *Policies) setsForVM(vm string, keys ...string) bool {
	own := p.VMs[vm]
	group := p.Groups[own[keyGroup]]
	return slices.ContainsFunc(keys, func(key string) bool { return own[key] != "" || group[key] != "" })
}

func inherited(own, group Settings, key string) string {
	return cmp.Or(own[key], group[key], setting.Find(setting.VM, key).Default)
}

func scheduleOf(own, group Settings) Schedule {
	s := timesAndRetention(own, group, "backup")
	if to := inherited(own, group, keyBackupTo); to != "off" {
		s.To = to
	}
	return s
}

func snapshotScheduleOf(own, group Settings) Schedule {
	s := timesAndRetention(own, group, "snapshot")
	if inherited(own, group, keySnapshotEvery) != "off" {
		s.To = OnItsHosts
	}
	return s
}

// timesAndRetention reads the settings that both kinds of schedule have after their prefix.
func timesAndRetention(own, group Settings, prefix string) Schedule {
	get := func(suffix string) string { return inherited(own, group, prefix+suffix) }
	count := func(suffix string, least int) int {
		if n, err := strconv.Atoi(get(suffix)); err == nil && n >= least {
			return n
		}
		return math.MaxInt16 // a value of a later release must delete nothing
	}
	return Schedule{
		Every: max(duration(get("-every"), day), time.Second), At: get("-at"),
		Keep: count("-keep", 1), Daily: count("-keep-daily", 0), Weekly: count("-keep-weekly", 0), Monthly: count("-keep-monthly", 0),
	}
}

// After returns the first time of the schedule after t, in the zone of t. A day's backups begin At, whatever the day's length. Longer
// intervals count from a Sunday.
func (s Schedule) After(t time.Time) time.Time {
	at, _ := time.Parse("15:04", s.At) // a value of a later release means midnight
	year, month, today := t.Date()
	start := func(d int) time.Time { return time.Date(year, month, d, at.Hour(), at.Minute(), 0, 0, t.Location()) }
	d := today - 1
	for !start(d).After(t) {
		d++
	}
	if s.Every < day {
		begin := start(d - 1)
		if next := begin.Add(t.Sub(begin).Truncate(s.Every) + s.Every); next.Before(start(d)) {
			return next
		}
		return start(d)
	}
	sunday := time.Date(2000, time.January, 2, 0, 0, 0, 0, time.UTC)
	for time.Date(year, month, d, 0, 0, 0, 0, time.UTC).Sub(sunday)%s.Every.Truncate(day) != 0 {
		d++
	}
	return start(d)
}
