package dom0

import (
	"os/exec"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/dom0/hypercall"
)

func TestDeviceModelExited(t *testing.T) {
	cmd := exec.Command("sh", "-c", "read line", "-xen-domid", "17")
	input, err := cmd.StdinPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	pid := strconv.Itoa(cmd.Process.Pid)
	require.Eventually(t, func() bool { return !deviceModelExited(pid, 17) }, time.Minute, time.Millisecond)
	require.True(t, deviceModelExited(pid, 1), "another domain's QEMU has got the process ID")

	require.NoError(t, input.Close())
	require.Eventually(t, func() bool { return deviceModelExited(pid, 17) }, time.Minute, time.Millisecond, "a zombie")
	require.Error(t, cmd.Wait())
	require.True(t, deviceModelExited(pid, 17))
}

// scheduledGuest has two vCPUs, of which the first is idle.
type scheduledGuest struct {
	info    hypercall.Info
	drivers bool
	second  hypercall.RunState
	gain    time.Duration // of the second one's time, at each query
}

func (g *scheduledGuest) Info(hypercall.Domain) (hypercall.Info, error) {
	g.info.VCPUs = 2
	return g.info, nil
}

func (g *scheduledGuest) HasDrivers(hypercall.Domain) (bool, error) { return g.drivers, nil }

func (g *scheduledGuest) RunState(_ hypercall.Domain, vcpu uint32) (hypercall.RunState, error) {
	if vcpu == 0 {
		return hypercall.RunState{Online: true, Idle: true}, nil
	}
	g.second.Time += g.gain
	return g.second, nil
}

func TestGuestIsDead(t *testing.T) {
	waiting := hypercall.RunState{Online: true}
	for _, test := range []struct {
		name  string
		guest scheduledGuest
		dead  bool
	}{
		{"without drivers", scheduledGuest{}, true},
		{"powered off", scheduledGuest{info: hypercall.Info{Shutdown: true, Reason: hypercall.PowerOff}}, false},
		{"suspended", scheduledGuest{drivers: true, info: hypercall.Info{Shutdown: true, Reason: hypercall.Suspended}}, true},
		{"idle", scheduledGuest{drivers: true, second: hypercall.RunState{Online: true, Idle: true}}, false},
		{"with an offline vCPU", scheduledGuest{drivers: true}, false},
		{"on a busy host", scheduledGuest{drivers: true, second: waiting, gain: time.Microsecond}, false},
		{"paused", scheduledGuest{drivers: true, second: waiting, info: hypercall.Info{Paused: true}}, false},
		{"waiting for an emulated device", scheduledGuest{drivers: true, second: waiting}, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			dead, err := guestIsDead(t.Context(), &test.guest, 1)
			require.NoError(t, err, test.name)
			require.Equal(t, test.dead, dead, test.name)
		})
	}
}
