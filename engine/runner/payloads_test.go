package runner_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"holdfast/engine/model"
	"holdfast/engine/runner"
)

// TestPayloadsOfFinishedOperationsGo: whichever incarnation of a mirror they were for.
func TestPayloadsOfFinishedOperationsGo(t *testing.T) {
	const mirror = uint64(3) << 40
	c := runner.Payloads[string]{Limit: 1 << 20}
	for _, id := range []uint64{mirror + 1<<40 | 9, mirror - 1<<40 | 9, mirror | 1, mirror | 2, mirror | 3} {
		c.Put(0, id, "data", 100, 50)
	}
	c.Trim(mirror | 2)
	require.Equal(t, 200, c.Size())
	require.Zero(t, c.Get(0, mirror|1))
	require.Equal(t, "data", c.Get(0, mirror|2))
	c.Expire(50)
	require.Equal(t, 200, c.Size())
	c.Expire(51)
	require.Zero(t, c.Size())
	c.Put(0, 1, "data", 100, 50)
	c.Trim(0)
	require.Zero(t, c.Size(), "the VM runs elsewhere")
}

// TestPayloadsAreAList compares the cache with a plain list. Each payload is taken or released exactly once.
func TestPayloadsAreAList(t *testing.T) {
	type entry struct {
		session, id uint64
		size        int
		added       model.Time
	}
	const limit = 10
	rapid.Check(t, func(t *rapid.T) {
		var list, dropped, released []*entry
		var now model.Time
		c := runner.Payloads[*entry]{Limit: limit, Release: func(e *entry) { released = append(released, e) }}
		draw := func(t *rapid.T) (session, id uint64, at int) {
			session, id = rapid.Uint64Range(0, 1).Draw(t, "session"), rapid.Uint64Range(1, 4).Draw(t, "id")
			return session, id, slices.IndexFunc(list, func(e *entry) bool { return e.session == session && e.id == id })
		}
		drop := func(i int) { dropped = append(dropped, list[i]); list = slices.Delete(list, i, i+1) }
		size := func() (sum int) {
			for _, e := range list {
				sum += e.size
			}
			return sum
		}
		t.Repeat(map[string]func(*rapid.T){
			"put": func(t *rapid.T) {
				session, id, i := draw(t)
				now++
				e := &entry{session, id, rapid.IntRange(0, limit+1).Draw(t, "size"), now}
				c.Put(session, id, e, e.size, now)
				if i >= 0 {
					drop(i)
				}
				for list = append(list, e); size() > limit && len(list) > 1; {
					drop(0)
				}
			},
			"take": func(t *rapid.T) {
				var want *entry
				session, id, i := draw(t)
				if i >= 0 {
					want = list[i]
					list = slices.Delete(list, i, i+1)
				}
				require.Equal(t, want, c.Get(session, id))
				require.Equal(t, want, c.Take(session, id))
			},
			"expire": func(t *rapid.T) {
				before := now - model.Time(rapid.IntRange(0, 5).Draw(t, "age"))
				for c.Expire(before); len(list) > 0 && list[0].added < before; {
					drop(0)
				}
			},
			"": func(t *rapid.T) {
				require.Equal(t, size(), c.Size())
				require.Equal(t, dropped, released)
			},
		})
		c.Clear()
		require.Equal(t, append(dropped, list...), released)
	})
}
