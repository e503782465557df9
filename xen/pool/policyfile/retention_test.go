package policyfile

import (
	"slices"
	"strconv"
	"testing"
	"time"
	_ "time/tzdata"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

func withoutExpired(s Schedule, instants []time.Time, newest time.Time) (kept []time.Time) {
	for i, expired := range s.Expired(instants, newest) {
		if !expired {
			kept = append(kept, instants[i])
		}
	}
	return kept
}

func TestAYearOfNightlyBackups(t *testing.T) {
	s := Schedule{Every: day, At: "00:30", Keep: 2, Daily: 4, Weekly: 3, Monthly: 4}
	east := time.FixedZone("", 2*60*60) // where a day begins before that of UTC
	var stored []time.Time
	for d := range 372 {
		newest := time.Date(2026, time.January, 1+d, 0, 30, 5, 0, east)
		stored = withoutExpired(s, append(stored, newest.UTC()), newest)
	}
	var days []string
	for _, instant := range stored {
		days = append(days, instant.In(east).Format("Mon Jan 2"))
	}
	assert.Equal(t, []string{
		"Sat Oct 31", "Mon Nov 30", "Sat Dec 26", "Thu Dec 31", "Sat Jan 2", "Mon Jan 4", "Tue Jan 5", "Wed Jan 6", "Thu Jan 7",
	}, days)
}

// drawBackups returns a schedule, and distinct instants in ascending order, with bursts and pauses between them.
func drawBackups(t *rapid.T) (Schedule, []time.Time) {
	periods := rapid.IntRange(0, 5)
	s := Schedule{
		Every: rapid.SampledFrom([]time.Duration{time.Hour, 10 * time.Hour, day, 7 * day}).Draw(t, "every"), At: "02:30",
		Keep:  rapid.IntRange(1, 4).Draw(t, "keep"),
		Daily: periods.Draw(t, "daily"), Weekly: periods.Draw(t, "weekly"), Monthly: periods.Draw(t, "monthly"),
	}
	zone, err := time.LoadLocation(rapid.SampledFrom([]string{"UTC", "Europe/Berlin", "America/Santiago", "Pacific/Auckland"}).Draw(t, "zone"))
	require.NoError(t, err)
	now := time.Date(2026, time.January, rapid.IntRange(1, 365).Draw(t, "first day"), 0, 0, 0, 0, zone)
	gap := rapid.SampledFrom([]time.Duration{time.Second, time.Hour, 7 * time.Hour, day, 3 * day, 20 * day, 365 * day})
	var instants []time.Time
	for _, d := range rapid.SliceOfN(gap, 1, 60).Draw(t, "gaps") {
		now = now.Add(d)
		instants = append(instants, now)
	}
	return s, instants
}

// isKept states the rules for one backup by counting the later ones.
func isKept(s Schedule, instant time.Time, all []time.Time, newest time.Time) bool {
	counts := func(limit int, period func(time.Time) string) bool {
		later := map[string]bool{}
		for _, other := range all {
			if other.After(instant) && !other.After(newest) {
				later[period(other)] = true
			}
		}
		return !later[period(instant)] && len(later) < limit
	}
	sunday := func(t time.Time) string {
		return time.Date(t.Year(), t.Month(), t.Day()-int(t.Weekday()), 0, 0, 0, 0, time.UTC).String()
	}
	return !instant.Before(newest) || s.retains(instant, newest) || counts(s.Keep, time.Time.String) || counts(s.Weekly, sunday) ||
		counts(s.Daily, func(t time.Time) string { return t.Format(time.DateOnly) }) ||
		counts(s.Monthly, func(t time.Time) string { return t.Format("2006-01") })
}

func TestExpiredFollowsItsRules(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s, all := drawBackups(t)
		newest := rapid.SampledFrom(all).Draw(t, "newest")
		listed := slices.DeleteFunc(slices.Clone(all), newest.Equal)
		listed = append(listed, rapid.SliceOfN(rapid.SampledFrom(all), 0, 5).Draw(t, "repeated")...)
		listed = rapid.Permutation(listed).Draw(t, "order")
		var stored []time.Time
		for _, instant := range listed {
			stored = append(stored, instant.UTC())
		}
		for i, expired := range s.Expired(stored, newest) {
			require.Equal(t, isKept(s, listed[i], all, newest), !expired, "%v", listed[i])
		}
	})
}

// Otherwise a backup would be deleted that is needed later.
func TestPruningEachTimeEqualsPruningOnce(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s, all := drawBackups(t)
		var stored []time.Time
		for _, newest := range all {
			stored = withoutExpired(s, append(stored, newest), newest)
		}
		require.Equal(t, withoutExpired(s, all, all[len(all)-1]), stored)
	})
}

func TestOnlyKeepingLessDeletesMore(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		before, all := drawBackups(t)
		after, newest := before, all[len(all)-1]
		*rapid.SampledFrom([]*int{&after.Keep, &after.Daily, &after.Weekly, &after.Monthly}).Draw(t, "setting") = rapid.IntRange(1, 5).Draw(t, "value")
		if !after.KeepsLessThan(before) {
			require.Subset(t, withoutExpired(after, all, newest), withoutExpired(before, all, newest))
		}
	})
}

func TestEarlierReleasesDeleteNothingThatPeriodsKeep(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		p := &Policies{}
		require.NoError(t, p.Set(VM, "db", keyGroup, "clinic"))
		require.NoError(t, p.Set(Group, "clinic", keyBackupTo, "nas"))
		for _, key := range []string{keyBackupKeep, keyBackupDaily, keyBackupMonthly} {
			value := rapid.SampledFrom([]string{"default", "3", "0"}).Filter(func(v string) bool { return v != "0" || key != keyBackupKeep })
			require.NoError(t, p.Set(VM, "db", key, value.Draw(t, "own "+key)))
			require.NoError(t, p.Set(Group, "clinic", key, value.Draw(t, "group's "+key)))
		}
		d := p.Document()
		require.Equal(t, p, d.Decode())
		if p.Schedule("db").keepsPeriods() {
			require.Equal(t, 2, d.Format)
			require.Greater(t, d.Schedule("db").Keep, 1000, "they read it without Decode")
		}
		if d.Format == 1 {
			require.Equal(t, *p, d.Policies)
		}
	})
}

func TestPeriodsInAFile(t *testing.T) {
	p := parse(t, "[group.clinic]\nvms = [\"db\"]\nbackup-keep-daily = 14\nbackup-keep-monthly = 12\n\n[vm.db]\nbackup-keep-daily = 0\n")
	assert.Equal(t, Schedule{Every: day, At: "02:00", Keep: 7, Monthly: 12}, p.Schedule("db"))
	assert.Contains(t, p.Format(), "backup-keep-monthly = 12\n")
	assert.Equal(t, p, parse(t, p.Format()))
	for _, value := range []int{-1, 1001} {
		assert.ErrorContains(t, p.Set(VM, "db", keyBackupWeekly, strconv.Itoa(value)), "use a number from 0 to 1000")
	}
}
