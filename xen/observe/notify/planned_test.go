package notify_test

import (
	"bytes"
	"io"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
	"holdfast/xen/testbed/memory"
)

// warningsSince returns the codes of a member's warnings and critical events.
func warningsSince(t *testing.T, m *daemontest.Member, since time.Time) (codes []string) {
	answer, err := daemontest.Client(m.Socket).Events(t.Context(), connect.NewRequest(&v1.EventsRequest{All: true}))
	require.NoError(t, err)
	for _, e := range answer.Msg.Events {
		if e.Weight >= v1.Event_WARNING && e.Time.AsTime().After(since) {
			codes = append(codes, e.Kind)
		}
	}
	return codes
}

func TestRestoreIsANotice(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := startPool(t)
		p.A.ProtectDisk("db", "ha", 1<<20)
		p.A.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 1 })
		var backup bytes.Buffer
		_, err := daemontest.Client(p.A.Socket).(api.TransferClient).Download(t.Context(),
			&v1.DoRequest{Order: &v1.DoRequest_Backup{Backup: &v1.Backup{Vm: "db"}}}, func(r io.Reader) error {
				_, err := backup.ReadFrom(r)
				return err
			})
		require.NoError(t, err)
		for _, host := range []*daemontest.Member{p.A, p.B} {
			done(t, host, &v1.DoRequest{Order: &v1.DoRequest_Stop{Stop: &v1.AboutVM{Vm: "db"}}})
			p.after(5)
			restore := &v1.DoRequest{Confirm: "db", Order: &v1.DoRequest_Restore{Restore: &v1.Restore{Vm: "db"}}}
			restore.Expect = host.Status().Vms[0].Revision
			answer, err := daemontest.Client(host.Socket).(api.TransferClient).Upload(t.Context(), restore, bytes.NewReader(backup.Bytes()))
			require.NoError(t, err)
			require.Equal(t, v1.DoResponse_DONE, answer.State, answer.Text)
			p.after(30, "w: [plant] notice: The disks of db were restored from a backup")
		}
	})
}

func TestEveryCrashIsReported(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := startPool(t)
		protect(p.A, "db", "ha")
		p.A.Host.Guest("db").Reboot()
		p.after(20)
		for range 2 {
			require.NoError(t, p.A.Host.Guest("db").Destroy(t.Context()))
			p.after(20, "w: [plant] WARNING: db has crashed on a")
		}
	})
}

func TestCrashThatACheckpointFindsIsReported(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := startPool(t)
		protect(p.A, "db", "ft")
		began := time.Now()
		p.A.Host.Fail(memory.Breaking, 1)
		time.Sleep(30 * time.Second)
		require.Contains(t, warningsSince(t, p.A, began), "crashed")
		require.NotEmpty(t, p.chat.take(&p.chat.posts))
	})
}

func TestRebootIsQuietUntilItIsOverdue(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := startPool(t, "alert.quiet=1m")
		protect(p.A, "db", "ft")
		began := time.Now()
		done(t, p.B, &v1.DoRequest{UntilBoot: true, Order: &v1.DoRequest_Maintain{Maintain: &v1.AboutMember{Member: "b"}}})
		p.after(20)
		p.B.PowerOff()
		p.after(20)
		require.NotContains(t, warningsSince(t, p.A, began), "link-down")
		require.True(t, p.A.Status().Members[1].OffAsPlanned)
		time.Sleep(30 * time.Second)
		require.Contains(t, strings.Join(p.chat.take(&p.chat.posts), "\n"), "WARNING")
	})
}

// powerDown powers both hosts of a pool with one VM down, and requires a notice of that.
func (p *pool) powerDown() {
	off := make(chan *daemontest.Member, 2)
	for _, m := range []*daemontest.Member{p.A, p.B} {
		m.Stop()
		m.ShutDown = func() error { off <- m; return nil }
		m.Start()
		m.Await(func(s *v1.StatusResponse) bool { return s.Redundant })
	}
	protect(p.A, "db", "ha")
	p.after(12)
	done(p.t, p.A, &v1.DoRequest{Confirm: "plant", Order: &v1.DoRequest_PowerDown{PowerDown: &v1.PowerDown{}}})
	for range 2 {
		m := <-off
		time.Sleep(15 * time.Second) // for its shutdown
		m.PowerOff()
	}
	time.Sleep(30 * time.Second)
	posts := p.chat.take(&p.chat.posts)
	require.Len(p.t, posts, 1)
	require.Regexp(p.t, `notice: .* is powering the pool down$`, posts[0])
}

func TestPowerDownIsANotice(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := startPool(t)
		p.powerDown()
		require.Empty(t, warningsSince(t, p.W, time.Now().Add(-time.Minute)))
		s := p.W.Status()
		require.Len(t, s.ToDoItems, 2)
		for i, m := range []*daemontest.Member{p.A, p.B} {
			require.True(t, s.Members[i].OffAsPlanned)
			require.Equal(t, "OFF_FOR_POWER_DOWN", s.ToDoItems[i].Code)
			p.after(15)
			m.Boot = "next"
			m.PowerOn()
		}
		p.after(30, "w: [plant] notice: The power-down is over, and the VMs that ran before it are switched on")
	})
}

func TestLongPowerDownIsReported(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := startPool(t, "alert.quiet=2m")
		p.powerDown()
		p.after(70, "w: [plant] WARNING: the pool is still powered down")
	})
}

func TestHostThatReturnsAloneReportsIt(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := startPool(t)
		p.powerDown()
		p.W.PowerOff()
		p.A.Boot = "next"
		p.A.PowerOn()
		p.after(60, "a: [plant] WARNING: witness w is unreachable")
		p.after(270, "a: [plant] CRITICAL, update: a has no quorum, host b is unreachable")
	})
}

func TestStartDelayIsQuietUntilItIsOverdue(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := startPool(t, "alert.quiet=90s")
		protect(p.B, "dns", "ha")
		p.powerDown()
		p.A.Boot, p.B.Boot = "next", "next"
		p.A.PowerOn()
		p.A.Await(func(s *v1.StatusResponse) bool { return s.PowerDown.GetPhase() == v1.PowerDownState_AWAITING_HOSTS })
		for vm, command := range map[string]string{"dns": "1", "db": "2"} {
			policy := map[string]string{"start-order": command, "start-delay": "2m"}
			done(t, p.A, &v1.DoRequest{Order: &v1.DoRequest_Set{Set: &v1.Set{Name: vm, Policy: policy}}})
		}
		p.B.PowerOn()
		p.after(80, "w: [plant] notice: The power-down is over, and the VMs that ran before it are switched on")
		p.after(35, "w: [plant] WARNING: db still waits in the start order")
		p.after(35, "w: [plant] RESOLVED: db still waits in the start order")
	})
}
