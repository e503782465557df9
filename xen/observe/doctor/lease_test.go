package doctor

import (
	"testing"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
)

func TestOnlyLeasesGetAdvice(t *testing.T) {
	for leases, want := range map[bool]v1.Finding_Severity{false: v1.Finding_PASSED, true: advice} {
		p, r := healthy(), &report{}
		p.outputLease = leases
		found := r.finish(checkOutputLease(p.survey, r))
		require.Len(t, found, 1)
		require.Equal(t, want, found[0].Severity)
	}
}
