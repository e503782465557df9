package rpo

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestAgeIncludesStalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s stalls
		for i := range time.Duration(2 * maxStalls) { // the daemon stalls for 3 s, and then runs for 2 s
			time.Sleep(3 * time.Second)
			s.note((i + 1) * 3 * time.Second)
			time.Sleep(2 * time.Second)
		}
		for age, want := range map[time.Duration]time.Duration{0: 0, 1: 1, 3: 6, 5: 11, 4*maxStalls - 1: 10*maxStalls - 1} {
			require.Equal(t, want*time.Second, s.realAge(age*time.Second))
		}
		require.Len(t, s.list, maxStalls)
	})
}
