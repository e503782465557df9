package policyfile

import (
	"math"
	"slices"
	"time"
)

// Expired reports which of the backups of some instants, in any order, are no longer kept, now that there is one of the instant newest,
// in the pool's time zone. That one counts whether or not it is among the instants. A backup is kept if any of these holds:
//
//   - It is not older than newest. A later one comes from a wrong clock, or from another host, and counts for no rule.
//   - It is among the last Keep, or within their History. Snapshots have no History, because a VM can have only so many.
//   - It is the last one of its day, and that is among the last Daily days that have a backup. The same goes for weeks and months.
//
// No rule counts a period without a backup, so neither a pause nor a clock that jumps ahead empties a destination.
func (s Schedule) Expired(instants []time.Time, newest time.Time) []bool {
	older := slices.DeleteFunc(slices.Clone(instants), func(t time.Time) bool { return !t.Before(newest) })
	slices.SortFunc(older, func(a, b time.Time) int { return b.Compare(a) })
	older = slices.CompactFunc(older, time.Time.Equal)

	kept := slices.Clone(older[:min(len(older), max(s.Keep-1, 0))])
	kept = append(kept, lastOfPeriods(older, newest, s.Daily, dayOf)...)
	kept = append(kept, lastOfPeriods(older, newest, s.Weekly, weekOf)...)
	kept = append(kept, lastOfPeriods(older, newest, s.Monthly, monthOf)...)

	expired := make([]bool, len(instants))
	for i, t := range instants {
		expired[i] = t.Before(newest) && !slices.ContainsFunc(kept, t.Equal) && (s.To == OnItsHosts || !s.retains(t, newest))
	}
	return expired
}

// lastOfPeriods returns the last instant of each of count periods, of which that of newest is the first. older is in descending order.
func lastOfPeriods(older []time.Time, newest time.Time, count int, periodOf func(time.Time) int) (last []time.Time) {
	seen := map[int]bool{periodOf(newest): true}
	for _, t := range older {
		if period := periodOf(t.In(newest.Location())); len(seen) < count && !seen[period] {
			seen[period] = true
			last = append(last, t)
		}
	}
	return last
}

func dayOf(t time.Time) int { return t.Year()*366 + t.YearDay() }

// weekOf numbers weeks that begin on Sunday, a day before those of ISO 8601.
func weekOf(t time.Time) int {
	year, month, today := t.Date()
	year, week := time.Date(year, month, today+1, 0, 0, 0, 0, time.UTC).ISOWeek()
	return year*53 + week
}

func monthOf(t time.Time) int { return t.Year()*12 + int(t.Month()) }

// History returns how far back the last Keep backups reach. Extra backups must not shorten that.
func (s Schedule) History() time.Duration {
	return time.Duration(min(int64(s.Keep-1), math.MaxInt64/int64(s.Every))) * s.Every
}

// retains reports whether a backup of some instant is within the history, now that there is a newer one. It counts the times of the
// schedule between the two, in the zone of newest, because backups begin late and days differ in length.
func (s Schedule) retains(instant, newest time.Time) bool {
	next := instant.In(newest.Location())
	for range s.Keep {
		next = s.After(next)
		if next.After(newest) {
			return true
		}
	}
	return newest.Sub(instant) <= s.History()
}

// KeepsLessThan reports whether a schedule may delete what an earlier one has kept.
func (s Schedule) KeepsLessThan(before Schedule) bool {
	fewerPeriods := s.Daily < before.Daily || s.Weekly < before.Weekly || s.Monthly < before.Monthly
	return fewerPeriods || s.Keep < before.Keep || s.History() < before.History()
}

func (s Schedule) keepsPeriods() bool { return s.Daily+s.Weekly+s.Monthly > 0 }
