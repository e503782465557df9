package workload

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/reports/check"
	"holdfast/xen/qualify/service"
)

// A bank that boots from its disk has every transfer. One that boots without is found out.
func TestBank(t *testing.T) {
	for _, lost := range []bool{false, true} {
		disk := filepath.Join(t.TempDir(), "disk")
		require.NoError(t, os.WriteFile(disk, make([]byte, service.MinDisk), 0o600))
		dial, load := serve(t, disk), someLoad()
		load.Bank, load.Keys = true, 8
		r := start(t, Registers{}, func(ctx context.Context) (net.Conn, error) { return dial(ctx) }, load)
		waitFor(t, r, 200)
		r.Stop()
		if lost {
			disk = ""
		}
		dial = serve(t, disk)
		require.NoError(t, r.LastReads(t.Context()))
		v, err := check.Check(r.Finish(time.Now()), check.Limits{})
		require.NoError(t, err)
		require.NotEqual(t, check.Unknown, v.Result)
		require.Equal(t, lost, v.Result == check.Illegal, v.Message)
	}
}
