package daemon_test

import (
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/disk/device"
	"holdfast/xen/testbed/daemontest"
)

// rottenMedium returns a wrong byte at rottenAt of one file, which keeps its content and its timestamps.
type rottenMedium struct {
	device.Opener
	path   string
	rotten *atomic.Bool
}

type rottenData struct {
	device.Device
	rotten *atomic.Bool
}

func (r rottenMedium) Open(path string, size int64) (device.Device, error) {
	d, err := r.Opener.Open(path, size)
	if err == nil && path == r.path {
		d = rottenData{d, r.rotten}
	}
	return d, err
}

func (d rottenData) ReadAt(b []byte, at int64) (int, error) {
	n, err := d.Device.ReadAt(b, at)
	if d.rotten.Load() && at <= rottenAt && rottenAt < at+int64(n) {
		b[rottenAt-at] ^= 1
	}
	return n, err
}

func forceStartOn(host string) *v1.DoRequest {
	return &v1.DoRequest{Confirm: "db", Order: &v1.DoRequest_ForceStart{ForceStart: &v1.ForceStart{Vm: "db", On: host}}}
}

func TestForcedStartKeepsChecksumsOfDivergedCopy(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		v := &cutVM{newCheckedVM(t, "ha", week)}
		v.C.PowerOff()
		v.B.PowerOff()
		v.A.PowerOff()
		v.A.PowerOn()
		v.read(0)
		v.write(v.A, "db", checkedBytes-blockBytes, blockBytes)
		require.NoError(t, dialDisk(t, v.A).Flush())
		time.Sleep(2 * time.Minute) // the checksums are secured
		v.A.PowerOff()
		v.W.PowerOff()

		v.B.PowerOn()
		time.Sleep(time.Minute)
		force := forceStartOn("b") // it waits for the override
		force.NoWait, force.WithinSeconds, force.Expect = true, 600, v.B.Status().Vms[0].Revision
		answer, err := daemontest.Client(v.B.Socket).Do(t.Context(), connect.NewRequest(force))
		require.NoError(t, err)
		require.Equal(t, v1.DoResponse_ACCEPTED, answer.Msg.State, answer.Msg.Text)
		submit(t, v.B, &v1.DoRequest{Confirm: "a", Order: &v1.DoRequest_DeclareDead{DeclareDead: &v1.AboutMember{Member: "a"}}})
		time.Sleep(time.Minute)
		var rotten atomic.Bool
		v.A.Devices = rottenMedium{device.System, v.a, &rotten}
		v.A.PowerOn()
		v.W.PowerOn()
		v.C.PowerOn()
		v.B.AwaitToDo("SPLIT_BRAIN", "db", "a")

		stop(t, v.B, "db")
		time.Sleep(10 * time.Second)
		rotten.Store(true)
		force = forceStartOn("a")
		force.Expect = v.A.Status().Vms[0].Revision
		submit(t, v.A, force)
		require.Equal(t, v.data[checkedBytes-blockBytes:], v.read(checkedBytes-blockBytes))
		block := make([]byte, blockBytes)
		err = dialDisk(t, v.A).Read(rottenAt, block)
		require.True(t, err != nil || block[0] == v.data[rottenAt], "the guest got the bad block")
	})
}
