package capture

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

// A cooperative stop would take a guest that is still stopped from outside for one that has suspended itself.

func TestGuestRunsAfterAFailedLookAtIt(t *testing.T) {
	h, errInfo := newHVMGuest(t), errors.New("no memory for the hypercall")
	h.infos = returns(errInfo)
	require.ErrorIs(t, h.daemon().freeze(t.Context()), errInfo)
	require.False(t, h.suspended)
}

func TestGuestThatCannotBeThawedDoesNotFallBack(t *testing.T) {
	for _, reason := range []error{errBusy, errLasting} {
		synctest.Test(t, func(t *testing.T) {
			errThaw := errors.New("no memory for the hypercall")
			s := &scriptedGuest{scriptedSource: scriptedSource{inspect: returns(reason)}, thaws: returns(errThaw)}
			require.ErrorIs(t, s.guest().stop(t.Context()), errThaw)
			require.Equal(t, 1, s.frozen)
			require.False(t, s.suspended)
		})
	}
}
