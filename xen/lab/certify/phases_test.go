package certify

import (
	"bytes"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "holdfast/xen/api/holdfast/v1"
)

func TestPhasesOfATakeover(t *testing.T) {
	fault := time.Date(2026, 12, 1, 12, 0, 0, 0, time.UTC)
	after := func(s int) time.Time { return fault.Add(time.Duration(s) * time.Second) }
	var events []*v1.Event
	for _, e := range []struct {
		kind, vm string
		at       int
	}{{"suspected", "", -9}, {"heard", "", -8}, {"suspected", "", 2}, {"decided", "web", 2}, {"decided", "vm", 3}, {"promoted", "vm", 5}, {"suspected", "", 60}, {"decided", "vm", 61}} {
		events = append(events, &v1.Event{Kind: e.kind, Vm: e.vm, Time: timestamppb.New(after(e.at))})
	}
	took := takeoverOf(events, "vm")
	require.Equal(t, Takeover{after(2), after(3), after(5)}, took)
	want := &Phases{DetectNS: 2e9, DecideNS: 1e9, ActivateNS: 2e9, AnswerNS: 4e9}
	require.Equal(t, want, phases(fault, took, 9*time.Second))
	require.Equal(t, int64(7e9), want.AfterNoticed())

	require.Equal(t, &Phases{DetectNS: 2e9, AnswerNS: 7e9}, phases(fault, Takeover{Noticed: after(2)}, 9*time.Second), "who tells less")
	require.Nil(t, phases(fault, Takeover{}, 9*time.Second), "who tells nothing")
	require.Nil(t, phases(fault, took, -1), "nobody was served again")
}

// slowShell is a clock that is an hour ahead, and takes a second before it is read for the first time.
type slowShell struct {
	bytes.Buffer
	started bool
}

func (s *slowShell) Write(line []byte) (int, error) {
	if !s.started {
		s.started = true
		time.Sleep(time.Second)
	}
	fmt.Fprintf(&s.Buffer, "%.6f\n", float64(time.Now().Add(time.Hour).UnixMicro())/1e6)
	return len(line), nil
}

func TestTheStartOfAShellIsNoPartOfItsClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s slowShell
		ahead, err := clockAhead(&s, &s)
		require.NoError(t, err)
		require.Equal(t, time.Hour, ahead)
	})
}
