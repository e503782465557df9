package runner_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"holdfast/engine/model"
	"holdfast/engine/runner"
)

func TestStandbyCheck(t *testing.T) {
	for name, c := range map[string]struct {
		standby runner.Standby
		from    model.NodeID
		session uint64
		want    error
	}{
		"the primary, in the followed session": {runner.Standby{Primary: 1, Follows: 5}, 1, 5, nil},
		"another member that knows the number": {runner.Standby{Primary: 1, Follows: 5}, 3, 5, runner.ErrNotPrimary},
		"an unknown VM":                        {runner.Standby{}, 1, 5, runner.ErrNotPrimary},
		"another session":                      {runner.Standby{Primary: 1, Follows: 5}, 1, 4, runner.ErrNotFollowed},
		"no session on either side":            {runner.Standby{Primary: 1}, 1, 0, runner.ErrNotFollowed},
		"the VM runs here":                     {runner.Standby{Primary: 1, Follows: 5, Running: true}, 1, 5, runner.ErrNotFollowed},
	} {
		require.Equal(t, c.want, c.standby.Check(c.from, runner.StreamID{Session: c.session, Copy: 1}), name)
	}
}

func TestStreamAdmission(t *testing.T) {
	admitted := runner.StreamID{Session: 5, Copy: 20}
	for name, c := range map[string]struct {
		id            runner.StreamID
		before, after runner.StreamVerdict // the first checkpoint
	}{
		"the same copy connects again": {admitted, runner.StreamResumes, runner.StreamResumes},
		"an earlier copy":              {runner.StreamID{Session: 5, Copy: 10}, runner.StreamStale, runner.StreamStale},
		"a later copy":                 {runner.StreamID{Session: 5, Copy: 30}, runner.StreamBegins, runner.StreamStale},
		"another session":              {runner.StreamID{Session: 6, Copy: 10}, runner.StreamBegins, runner.StreamBegins},
	} {
		var empty, holding runner.Checkpoints[string]
		require.Equal(t, runner.StreamBegins, empty.Admit(admitted))
		require.Equal(t, c.before, empty.Admit(c.id), name)

		holding.Admit(admitted)
		require.True(t, holding.Add(admitted, 7, "pages"))
		require.Equal(t, c.after, holding.Admit(c.id), name)
		require.Equal(t, c.after != runner.StreamBegins, holding.Holds(7), name)
	}
}

func TestCheckpointIsAnnouncedOnlyWhenComplete(t *testing.T) {
	var c runner.Checkpoints[string]
	id := runner.StreamID{Session: 5, Copy: 20}
	c.Admit(id)
	require.False(t, c.Arrived(5, 1))
	require.False(t, c.Add(runner.StreamID{Session: 5, Copy: 10}, 1, "of an earlier copy"))
	require.True(t, c.Add(id, 1, "first"))
	require.False(t, c.Add(id, 1, "repeated"))
	require.True(t, c.Arrived(5, 1))
	require.False(t, c.Arrived(5, 2))
	require.False(t, c.Arrived(4, 1))

	data, ok := c.Take(1)
	require.True(t, ok)
	require.Equal(t, "first", data)
	require.False(t, c.Holds(1), "it cannot be sealed again")
	require.True(t, c.Arrived(5, 1), "but a lost acknowledgement is repeated")
	c.Discard()
	require.False(t, c.Arrived(5, 1))
}

func TestOnlyTheNextCheckpointContinuesAStream(t *testing.T) {
	var c runner.Checkpoints[string]
	id := runner.StreamID{Session: 5, Copy: 20}
	c.Admit(id)
	require.True(t, c.Continues(7), "the first one may have any number")
	c.Add(id, 7, "first")
	require.False(t, c.Continues(7))
	require.False(t, c.Continues(9))
	require.True(t, c.Continues(8))
}

// TestCheckpointsSurviveStreamsOfTheirSession: whatever connects, only a new session or the engine takes a checkpoint away, and each
// one is taken or released exactly once.
func TestCheckpointsSurviveStreamsOfTheirSession(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		held := map[model.Epoch]bool{}
		leave := func(epoch model.Epoch) {
			require.True(t, held[epoch])
			delete(held, epoch)
		}
		c := runner.Checkpoints[model.Epoch]{Release: leave}
		var admitted runner.StreamID
		var newest model.Epoch
		stream := rapid.Custom(func(t *rapid.T) runner.StreamID {
			return runner.StreamID{Session: rapid.Uint64Range(1, 2).Draw(t, "session"), Copy: rapid.Uint64Range(1, 3).Draw(t, "copy")}
		})
		epochs := rapid.Map(rapid.IntRange(1, 6), func(n int) model.Epoch { return model.Epoch(n) })
		t.Repeat(map[string]func(*rapid.T){
			"connect": func(t *rapid.T) {
				if id := stream.Draw(t, "stream"); c.Admit(id) == runner.StreamBegins {
					require.True(t, id.Session != admitted.Session || newest == 0 && id.Copy > admitted.Copy)
					require.Empty(t, held)
					admitted, newest = id, 0
				}
			},
			"add": func(t *rapid.T) {
				id, epoch := stream.Draw(t, "stream"), epochs.Draw(t, "epoch")
				want := id == admitted && epoch > newest
				require.Equal(t, want, c.Add(id, epoch, epoch))
				if want {
					held[epoch], newest = true, epoch
				}
			},
			"take": func(t *rapid.T) {
				epoch := epochs.Draw(t, "epoch")
				require.Equal(t, held[epoch], c.Holds(epoch))
				if data, ok := c.Take(epoch); ok {
					require.Equal(t, epoch, data)
					leave(epoch)
				}
				require.False(t, held[epoch])
			},
			"discard": func(t *rapid.T) {
				c.Discard()
				require.Empty(t, held)
				admitted, newest = runner.StreamID{}, 0
			},
			"": func(t *rapid.T) { require.Equal(t, newest, c.Newest()) },
		})
	})
}
