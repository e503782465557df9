package daemon_test

import (
	"bytes"
	"os"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/disk/device"
	"holdfast/xen/testbed/daemontest"
)

// gatedDevices are files whose writes from an offset on wait for a channel.
type gatedDevices struct {
	device.Opener
	from int64
	open chan struct{}
}

func (g gatedDevices) Create(path string, size int64) (device.Device, error) {
	d, err := g.Opener.Create(path, size)
	if err != nil {
		return nil, err
	}
	return gatedDevice{d, g}, nil
}

type gatedDevice struct {
	device.Device
	gate gatedDevices
}

func (d gatedDevice) WriteAt(b []byte, at int64) (int, error) {
	if at >= d.gate.from {
		<-d.gate.open
	}
	return d.Device.WriteAt(b, at)
}

// TestProgressIsTheSameOnEveryMember: only the VM's host makes the copy, and the other host and the witness show its percentage.
func TestProgressIsTheSameOnEveryMember(t *testing.T) {
	daemontest.Virtual(t, testProgressIsTheSameOnEveryMember)
}

func testProgressIsTheSameOnEveryMember(t *testing.T) {
	const size = 32 << 20
	p := daemontest.Start(t)
	gate := gatedDevices{device.System, size / 2, make(chan struct{})}
	open := sync.OnceFunc(func() { close(gate.open) })
	defer open()
	p.B.Stop()
	p.B.Devices = gate
	p.B.Start()
	p.B.Await(func(s *v1.StatusResponse) bool { return s.Redundant })

	require.NoError(t, os.WriteFile(p.A.Image("db"), bytes.Repeat([]byte{1}, size), 0o600))
	p.A.Settings = "disk = [ '" + p.A.Image("db") + ",raw,xvda,rw' ]\n"
	p.A.Protect("db", "ha")
	for _, m := range []*daemontest.Member{p.B, p.W} {
		m.Await(func(s *v1.StatusResponse) bool {
			own := p.A.Status().GetVms()
			return len(s.Vms) == 1 && len(own) == 1 && own[0].GetCopiedPercent() > 0 &&
				s.Vms[0].GetCopiedPercent() == own[0].GetCopiedPercent() && s.Vms[0].Note == own[0].Note
		})
	}
	open()
	p.W.Await(func(s *v1.StatusResponse) bool { return s.Redundant && s.Vms[0].CopiedPercent == nil })
}
