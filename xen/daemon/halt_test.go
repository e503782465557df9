package daemon_test

import (
	"context"
	"encoding/binary"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

// A host that loses its power at whatever stage of a checkpoint takes nothing with it that a client was told.
func TestPowerLossAtEachStage(t *testing.T) {
	for _, stage := range []api.Stage{
		api.StageCapturing, api.StageEpochStarted, api.StageCaptured, api.StageSent, api.StageReceived, api.StageSealed, api.StageAcknowledged, api.StageReleased,
	} {
		daemontest.RunVirtual(t, string(stage), func(t *testing.T) {
			if testing.Short() && stage != api.StageCaptured && stage != api.StageSealed {
				t.Skip("the two most telling stages only")
			}
			p := daemontest.Start(t)
			p.A.Protect("db", "ft")
			p.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 1 })
			at := p.A
			if stage == api.StageReceived || stage == api.StageSealed || stage == api.StageAcknowledged {
				at = p.B
			}
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			there := make(chan error, 1)
			go func() {
				_, err := daemontest.Client(at.Socket).Halt(ctx, connect.NewRequest(&v1.HaltRequest{Vm: "db", Stage: string(stage), Nth: 3}))
				there <- err
			}()
			var last uint64
			counting, stop := context.WithCancel(ctx)
			counted := make(chan struct{})
			go func() { // the clients' side: what is told never goes back
				defer close(counted)
				for counting.Err() == nil {
					count, err := p.Network.Count(counting, "db")
					if err == nil && count <= last {
						t.Errorf("the guest told %d after %d", count, last)
					}
					last = max(last, count)
				}
			}()
			require.NoError(t, <-there)
			p.A.PowerOff()
			if at == p.B {
				_, err := daemontest.Client(p.B.Socket).GoOn(ctx, connect.NewRequest(&v1.GoOnRequest{}))
				require.NoError(t, err)
			}
			p.B.Await(func(s *v1.StatusResponse) bool {
				return s.Majority && s.Vms[0].RunsOn == "b" && s.Vms[0].State == v1.VM_ONE_COPY
			})
			stop()
			<-counted
			count, err := p.Network.Count(ctx, "db")
			require.NoError(t, err)
			require.Greater(t, count, last)
		})
	}
}

// Who asks for what does not exist is told what there is, and a wish ends with the one who had it.
func TestHaltsThatNeverCome(t *testing.T) { daemontest.Virtual(t, testHaltsThatNeverCome) }

func testHaltsThatNeverCome(t *testing.T) {
	p := daemontest.Start(t)
	p.A.Protect("db", "ft")
	client := daemontest.Client(p.A.Socket)
	_, err := client.Halt(t.Context(), connect.NewRequest(&v1.HaltRequest{Vm: "db", Stage: "sealt"}))
	require.ErrorContains(t, err, `"sealt"; the stages are capturing`)
	_, err = client.Halt(t.Context(), connect.NewRequest(&v1.HaltRequest{Vm: "mail", Stage: "sealed"}))
	require.ErrorContains(t, err, "mail")

	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	_, err = client.Halt(ctx, connect.NewRequest(&v1.HaltRequest{Vm: "db", Stage: "promoted"}))
	require.Error(t, err)
	p.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant })
}

// halt has a member stand still when db gets to a stage, which the channel tells.
func halt(t *testing.T, m *daemontest.Member, stage api.Stage) <-chan error {
	there := make(chan error, 1)
	go func() {
		_, err := daemontest.Client(m.Socket).Halt(t.Context(), connect.NewRequest(&v1.HaltRequest{Vm: "db", Stage: string(stage)}))
		there <- err
	}()
	return there
}

// Nor does it take a flushed write with it, at whatever stage the next one is.
func TestPowerLossAtEachStageOfAWrite(t *testing.T) {
	for _, stage := range []api.Stage{api.StageWriteIssued, api.StageWriteLocalDone, api.StageWriteRemoteDone} {
		daemontest.RunVirtual(t, string(stage), func(t *testing.T) {
			p := daemontest.Start(t)
			c, block := mirrored(t, p), make([]byte, 4096)
			var flushed uint64
			commit := func() bool {
				binary.LittleEndian.PutUint64(block, flushed+1)
				return c.Write(0, block) == nil && c.Flush() == nil
			}
			for ; flushed < 10; flushed++ {
				require.True(t, commit())
			}
			var guest sync.WaitGroup
			guest.Go(func() {
				for commit() {
					flushed++
				}
			})
			require.NoError(t, <-halt(t, p.A, stage))
			p.A.PowerOff()
			guest.Wait()
			p.B.Await(func(s *v1.StatusResponse) bool { return s.Vms[0].RunsOn == "b" && s.Vms[0].State == v1.VM_ONE_COPY })
			c, err := daemontest.DialDisk(p.B.Disk("db"))
			require.NoError(t, err)
			require.NoError(t, c.Read(0, block))
			require.Contains(t, []uint64{flushed, flushed + 1}, binary.LittleEndian.Uint64(block))
		})
	}
}
