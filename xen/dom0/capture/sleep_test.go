package capture

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"holdfast/xen/dom0/hypercall"
)

func TestGuestIsStoppedAwake(t *testing.T) {
	for name, c := range map[string]struct {
		asleep, staysAsleep bool
		sleepsInStops       int
		unreadable          error
		want, failure       string
	}{
		"awake":            {want: "stop"},
		"Xen does not say": {unreadable: errors.New("not permitted"), want: "stop"},
		"asleep":           {asleep: true, want: "wake stop"},
		"falls asleep":     {sleepsInStops: 1, want: "stop resume wake stop"},
		"again and again":  {sleepsInStops: 9, want: "stop resume wake stop resume wake stop resume", failure: "keeps going to sleep"},
		"does not wake":    {asleep: true, staysAsleep: true, want: "wake", failure: "does not wake up"},
	} {
		synctest.Test(t, func(t *testing.T) {
			var steps []string
			step := func(what string, asleepAfter bool) error {
				steps, c.asleep = append(steps, what), asleepAfter
				return nil
			}
			w := waker{
				sleeps:  func() (bool, error) { return c.asleep, c.unreadable },
				request: func(hypercall.Domain) error { return step("wake", c.staysAsleep) },
			}
			stop := func(context.Context) error {
				c.sleepsInStops--
				return step("stop", c.sleepsInStops >= 0)
			}
			err := w.stopAwake(t.Context(), stop, func() error { return step("resume", c.asleep) })
			require.Equal(t, c.want, strings.Join(steps, " "), name)
			if c.failure == "" {
				require.NoError(t, err, name)
			} else {
				require.ErrorContains(t, err, c.failure, name)
			}
		})
	}
}
