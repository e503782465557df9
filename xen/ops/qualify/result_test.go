package qualify

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
)

func TestResultOfResetsStands(t *testing.T) {
	const passed, failed = v1.EndRequest_PASSED, v1.EndRequest_FAILED
	old, updated := platform{Kernel: "6.1"}, platform{Kernel: "6.12"}
	var r results
	r.add(&outcome{Result: passed, Resets: failed, PowerCut: true}, old, time.Time{})
	for _, o := range []outcome{{Result: failed}, {Result: passed}, {Result: passed, Resets: failed}, {Result: passed, Resets: passed}} {
		r.add(&o, updated, time.Time{})
		require.True(t, r.Resets.PowerCut && !r.Resets.Passed, "after %+v", o)
	}
	r.add(&outcome{Result: passed, Resets: passed, PowerCut: true}, updated, time.Time{})
	r.add(&outcome{Result: passed, Resets: passed}, updated, time.Time{})
	require.True(t, r.Resets.PowerCut && r.Resets.Passed)
	r.add(&outcome{Result: passed}, old, time.Time{})
	require.Nil(t, r.Resets, "they passed on another platform")
}
