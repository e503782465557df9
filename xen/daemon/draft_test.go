package daemon_test

import (
	"bytes"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/hypervisor"
	"holdfast/xen/testbed/daemontest"
)

// TestDomainIsMadeAhead: the second home has the domain when the pool decides, and has none when the host was only late. A boot loader reads no disk before that.
func TestDomainIsMadeAhead(t *testing.T) { daemontest.Virtual(t, testDomainIsMadeAhead) }

func testDomainIsMadeAhead(t *testing.T) {
	p := daemontest.Start(t)
	p.B.Stop()
	p.B.Patience = 6 // a busy machine has ten seconds between the draft and the decision
	p.B.Start()
	p.B.Await(func(s *v1.StatusResponse) bool { return s.Redundant })
	p.A.Settings = "bootloader = 'pygrub'\n"
	p.A.ProtectDisk("loaded", "restart", 8<<20)
	p.A.Settings = ""
	p.A.ProtectDisk("db", "restart", 8<<20)
	redundant := func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 2 }
	p.B.Await(redundant)
	var made atomic.Int32
	p.B.Host.Load(func(guest string) error {
		if guest == "db" {
			made.Add(1)
		}
		return nil
	})
	domains := func(n int) (all []hypervisor.Remembered) {
		require.Eventually(t, func() bool {
			all, _ = p.B.Host.Remembered()
			return len(all) == n
		}, time.Minute, 10*time.Millisecond)
		return all
	}
	drafted := func() {
		one := domains(1)[0]
		require.Equal(t, "db", one.Name)
		require.Equal(t, hypervisor.Launching, one.Role)
	}

	p.A.Stop()
	drafted()
	p.A.Start()
	domains(0)
	p.A.Await(redundant)
	p.B.Await(redundant)

	written, read := bytes.Repeat([]byte("answer. "), 512), make([]byte, 4096)
	guest, err := daemontest.DialDisk(p.A.Disk("db"))
	require.NoError(t, err)
	require.NoError(t, guest.Write(1<<20, written))
	require.NoError(t, guest.Flush())
	p.A.PowerOff()
	drafted()
	p.B.Await(func(s *v1.StatusResponse) bool {
		return s.Vms[0].RunsOn == "b" && s.Vms[0].State == v1.VM_ONE_COPY && s.Vms[1].RunsOn == "b" && s.Vms[1].State == v1.VM_ONE_COPY
	})
	require.EqualValues(t, 2, made.Load(), "one for each silence, and none after the decision")
	guest, err = daemontest.DialDisk(p.B.Disk("db"))
	require.NoError(t, err)
	require.NoError(t, guest.Read(1<<20, read))
	require.Equal(t, written, read)
}
