package policyfile

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestScheduleIsInherited(t *testing.T) {
	p := parse(t, `
[group.clinic]
vms = ["db", "web"]
backup-to = "nas"
backup-keep = 30

[vm.db]
backup-every = "360m"

[vm.web]
backup-to = "off"
`)
	assert.Equal(t, Schedule{To: "nas", Every: 6 * time.Hour, At: "02:00", Keep: 30}, p.Schedule("db"))
	assert.Empty(t, p.Schedule("web").To)
	assert.Equal(t, Schedule{Every: day, At: "02:00", Keep: 7}, p.Schedule("mail"))
	assert.Equal(t, p, parse(t, p.Format()))

	for key, values := range map[string][]string{
		keyBackupTo:    {"/mnt/backup", "a b", "$(id)", "nas,", "nas,nas", "nas,off", "nas,default", "a,b,c,d,e"},
		keyBackupEvery: {"9s", "36h", "744h", "31d"}, keyBackupAt: {"24:00"}, keyBackupKeep: {"0", "all"},
	} {
		for _, value := range values {
			assert.Error(t, p.Set(VM, "db", key, value), value)
		}
	}
	p.VMs["db"][keyBackupKeep], p.VMs["db"][keyBackupEvery] = "daily:7", "720h"
	assert.Greater(t, p.Schedule("db").History(), 100*365*day, "a value of a later release deletes nothing")
}

func TestSeveralDestinations(t *testing.T) {
	p := parse(t, "[vm.db]\nbackup-to = \"vault, nas\"\n")
	assert.Equal(t, "vault,nas", p.Schedule("db").To)
	assert.Equal(t, []Schedule{{To: "vault", Every: day, At: "02:00", Keep: 7}, {To: "nas", Every: day, At: "02:00", Keep: 7}}, p.Schedule("db").Each())
	assert.Empty(t, p.Schedule("web").Each())
	assert.True(t, p.UsesDestination("nas"))
	assert.False(t, p.UsesDestination("na"))
}

func TestSnapshotScheduleIsInherited(t *testing.T) {
	p := parse(t, `
[group.clinic]
vms = ["db", "web"]
snapshot-every = "hourly"
snapshot-keep-daily = 5
backup-keep = 30

[vm.web]
snapshot-every = "off"
`)
	assert.Equal(t, Schedule{To: OnItsHosts, Every: time.Hour, At: "00:00", Keep: 7, Daily: 5}, p.SnapshotSchedule("db"))
	assert.Empty(t, p.SnapshotSchedule("web").To)
	assert.Empty(t, p.SnapshotSchedule("mail").To)
	assert.Equal(t, p, parse(t, p.Format()))
	assert.Equal(t, 2, p.Document().Format)
	assert.Error(t, p.Set(VM, "db", keyBackupTo, OnItsHosts))
}

func TestScheduleTimes(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Skipf("this machine has no time zones: %v", err)
	}
	const layout = "Mon 2006-01-02 15:04 MST"
	for _, c := range []struct {
		every    time.Duration
		at, from string
		want     []string
	}{
		{day, "02:00", "Wed 2026-12-30 01:59 CET", []string{"Wed 2026-12-30 02:00 CET", "Thu 2026-12-31 02:00 CET", "Fri 2027-01-01 02:00 CET"}},
		{7 * day, "22:00", "Wed 2026-12-30 23:00 CET", []string{"Sun 2027-01-03 22:00 CET", "Sun 2027-01-10 22:00 CET"}},
		{10 * time.Hour, "02:00", "Wed 2026-12-30 13:00 CET", []string{"Wed 2026-12-30 22:00 CET", "Thu 2026-12-31 02:00 CET", "Thu 2026-12-31 12:00 CET"}},
		// A day has one backup, whether its time is skipped or repeated.
		{day, "02:30", "Sat 2026-03-28 03:00 CET", []string{"Sun 2026-03-29 03:30 CEST", "Mon 2026-03-30 02:30 CEST"}},
		{day, "02:30", "Sat 2026-10-24 03:00 CEST", []string{"Sun 2026-10-25 02:30 CET", "Mon 2026-10-26 02:30 CET"}},
		{time.Hour, "00:00", "Sun 2026-10-25 01:30 CEST", []string{"Sun 2026-10-25 02:00 CEST", "Sun 2026-10-25 02:00 CET", "Sun 2026-10-25 03:00 CET"}},
	} {
		next, err := time.ParseInLocation(layout, c.from, berlin)
		require.NoError(t, err)
		for _, want := range c.want {
			next = Schedule{Every: c.every, At: c.at}.After(next)
			assert.Equal(t, want, next.Format(layout), "every %v from %s", c.every, c.from)
		}
	}
}
