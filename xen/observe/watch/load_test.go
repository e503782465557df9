package watch_test

import (
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

func TestHistoryHasTheLoadAtEveryLevel(t *testing.T) {
	for _, level := range []string{"none", "restart", "ha", "ft"} {
		daemontest.RunVirtual(t, level, func(t *testing.T) {
			pool := daemontest.Start(t)
			pool.A.Host.SetCPULoad("db", 0.5)
			pool.B.Host.SetCPULoad("db", 0.5)
			pool.A.ProtectDisk("db", level, 1<<20)
			work := func(on *daemontest.Member) {
				disk, err := daemontest.DialDisk(on.Disk("db"))
				require.NoError(t, err)
				defer disk.Close()
				for range 30 {
					next := time.Now().Add(time.Second)
					_, err := pool.Network.Count(t.Context(), "db")
					require.NoError(t, err)
					require.NoError(t, disk.Read(0, make([]byte, 4096)))
					require.NoError(t, disk.Write(0, make([]byte, 16384)))
					time.Sleep(time.Until(next))
				}
			}
			check := func(members ...*daemontest.Member) {
				for _, m := range members {
					history, err := watchClient(m).History(t.Context(), connect.NewRequest(&v1.HistoryRequest{Vm: "db"}))
					require.NoError(t, err)
					points := history.Msg.Points
					require.NotEmpty(t, points)
					last := points[len(points)-1]
					require.WithinDuration(t, time.Now(), last.Time.AsTime(), 20*time.Second)
					require.InDelta(t, 50, last.CpuPercent.GetMean(), 1)
					require.InEpsilon(t, 4096, last.DiskReadBytesPerSecond.GetMean(), 0.15)
					require.InEpsilon(t, 16384, last.DiskWrittenBytesPerSecond.GetMean(), 0.15)
					require.InEpsilon(t, 100, last.NetworkReceivedBytesPerSecond.GetMean(), 0.15)
					require.InEpsilon(t, 400, last.NetworkSentBytesPerSecond.GetMean(), 0.15)
					for _, p := range points {
						require.Less(t, p.NetworkSentBytesPerSecond.GetMax(), 600.0)
						require.Less(t, p.DiskWrittenBytesPerSecond.GetMax(), 20000.0)
					}
				}
			}
			work(pool.A)
			check(pool.A, pool.B, pool.W)
			if level == "none" {
				return
			}
			pool.A.PowerOff()
			pool.B.Await(func(s *v1.StatusResponse) bool { return s.Vms[0].RunsOn == "b" && s.Vms[0].State == v1.VM_ONE_COPY })
			work(pool.B)
			check(pool.B, pool.W)
		})
	}
}
