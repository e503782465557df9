package worker

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// hung returns a queue whose first job waits for release.
func hung(q *Queue) (release func()) {
	begun, gate := make(chan struct{}), make(chan struct{})
	q.Add(func() { close(begun); <-gate })
	<-begun
	return func() { close(gate); q.Wait() }
}

func TestPeriodicJobsDoNotPileUp(t *testing.T) {
	var q Queue
	var ran []string
	release := hung(&q)
	for range 3 {
		q.AddOnce("poll", func() { ran = append(ran, "poll") })
		q.Add(func() { ran = append(ran, "job") })
	}
	require.False(t, q.Idle())
	release()
	require.Equal(t, []string{"poll", "job", "job", "job"}, ran)
}

func TestOverflowIsReportedAndLosesNoJob(t *testing.T) {
	overflows, ran := 0, 0
	q := Queue{Overflow: func() { overflows++ }}
	release := hung(&q)
	for range Limit {
		q.Add(func() { ran++ })
	}
	require.Zero(t, overflows)
	q.Add(func() { ran++ })
	require.Equal(t, 1, overflows)
	release()
	require.Equal(t, Limit+1, ran)
}
