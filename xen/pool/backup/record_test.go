package backup

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/pool/policyfile"
)

// follow returns a record as the log has it after a change of backup-to.
func follow(t *testing.T, r Record, to string, now time.Time) (stored Record) {
	r, changed := r.Following(policyfile.Schedule{To: to}, now)
	require.True(t, changed, to)
	text, err := json.Marshal(r)
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(text, &stored))
	_, changed = stored.Following(policyfile.Schedule{To: to}, now.Add(day))
	require.False(t, changed, "the members would write it for ever")
	return stored
}

func TestEachDestinationKeepsItsStanding(t *testing.T) {
	tuesday := monday.Add(day)
	r := follow(t, Record{}, "nas", monday)
	id := r.ID
	r.At("nas").Last = Stored{Time: monday, To: "nas"}
	_, changed := r.Following(policyfile.Schedule{To: "tape"}, tuesday)
	require.False(t, changed, "one destination takes over from another")

	r = follow(t, r, "vault,nas", tuesday)
	require.Equal(t, Standing{To: "vault", Since: tuesday}, *r.At("vault"))
	require.Equal(t, Standing{To: "nas", Since: monday, Last: Stored{Time: monday, To: "nas"}}, *r.At("nas"))
	r.At("vault").Failure, r.At("tape").Failure = "full", "late"

	r = follow(t, r, "nas,tape,vault", tuesday.Add(day))
	require.Equal(t, monday, r.At("nas").Last.Time)
	require.Equal(t, Standing{To: "tape", Since: tuesday.Add(day)}, *r.At("tape"))

	r = follow(t, r, "vault", tuesday.Add(day))
	require.Equal(t, Record{ID: id, Standing: Standing{Since: tuesday, Failure: "full"}, HadBackups: true}, r)
	require.Equal(t, Record{ID: id, HadBackups: true}, follow(t, r, "", tuesday))
}

func TestRecordThatAnEarlierReleaseHasRewritten(t *testing.T) {
	var r Record
	require.NoError(t, json.Unmarshal([]byte(`{"id":"abcdefghij","since":"2026-01-01T00:00:00Z",`+
		`"last":{"time":"2026-12-28T02:00:01Z","bytes":1,"to":"nas","host":"a"}}`), &r))
	now, vault := monday.Add(time.Hour), nightly.Schedule
	vault.To = "vault"
	r = follow(t, r, "nas,vault", now)
	require.Equal(t, "abcdefghij", r.ID)
	require.True(t, r.At("nas").Next(nightly.Schedule, now).After(now))
	require.Equal(t, now, r.At("vault").Next(vault, now))
	require.False(t, r.At("vault").Overdue(vault, now))
}
