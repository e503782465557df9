package incident

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"holdfast/xen/core/events"
)

// Three members write, deliver and exchange in any order. In the end they agree, and each message is either delivered or waiting.
func TestLedgersConverge(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var ledgers [3]Ledger
		machines := []*Machine{NewMachine("A"), NewMachine("B"), NewMachine("W")}
		written, delivered, now := map[ID]bool{}, map[ID]bool{}, midnight
		for range rapid.IntRange(0, 60).Draw(t, "steps") {
			i := rapid.IntRange(0, 2).Draw(t, "member")
			l, waiting := &ledgers[i], ledgers[i].Queues["mail"].Waiting
			switch action := rapid.IntRange(0, 4).Draw(t, "action"); {
			case action == 0:
				l.Merge(&ledgers[rapid.IntRange(0, 2).Draw(t, "from")])
			case action == 1 && len(waiting) > 0:
				delivered[waiting[0].ID] = true
				l.Finish("mail", waiting[0].ID)
				l.SetDropped(fmt.Sprint(i), "mail", rapid.SampledFrom([]time.Time{{}, now}).Draw(t, "dropped"))
			case action == 2 && len(waiting) > 0:
				l.Fail("mail", waiting[0].ID, time.Duration(i))
			default:
				in := input(vms(events.ProblemDown, "b", rapid.IntRange(0, 2).Draw(t, "problems")), nil)
				now = now.Add(time.Minute)
				in.Now = now
				machines[i].Step(l, in, true)
				for _, m := range l.Queues["mail"].Waiting {
					written[m.ID] = true
				}
			}
		}
		for _, pair := range [][2]int{{0, 1}, {0, 2}, {1, 0}, {2, 1}} {
			ledgers[pair[0]].Merge(&ledgers[pair[1]])
		}
		encode := func(l Ledger) string {
			data, err := json.Marshal(l)
			require.NoError(t, err)
			return string(data)
		}
		require.Equal(t, encode(ledgers[0]), encode(ledgers[1]))
		require.Equal(t, encode(ledgers[0]), encode(ledgers[2]))
		for _, m := range ledgers[0].Queues["mail"].Waiting {
			require.False(t, delivered[m.ID])
			delivered[m.ID] = true
		}
		require.Equal(t, written, delivered)
	})
}

func TestQueueIsBounded(t *testing.T) {
	var l, stale Ledger
	for i := range MaxQueued + 5 {
		if l.post(Message{ID: l.next("W"), Subject: fmt.Sprint(i)}, []string{"mail", "webhook"}); i == 0 {
			stale.Merge(&l)
		}
	}
	l.Merge(&stale)
	require.Len(t, l.Queues["mail"].Waiting, MaxQueued)
	require.Equal(t, "5", l.Queues["mail"].Waiting[0].Subject)

	l.Retain([]string{"mail"})
	require.Len(t, l.Queues["mail"].Waiting, MaxQueued)
	require.Empty(t, l.Queues["webhook"].Waiting)
}
