package qualify

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestSlowGuestGetsTimeForItsReport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := &guest{dial: func(context.Context, int) (net.Conn, error) {
			near, far := net.Pipe()
			go func() {
				if bufio.NewScanner(far).Scan() && sleep(t.Context(), 3*time.Minute) {
					fmt.Fprintln(far, `{"Boot": "slow"}`)
				}
			}()
			return near, nil
		}}
		r, err := g.report(t.Context(), bootLimit)
		require.NoError(t, err)
		require.Equal(t, "slow", r.Boot)
	})
}
