package daemon_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/hypervisor"
	"holdfast/xen/testbed/daemontest"
)

// BenchmarkStatus asks one of 8 daemons for the status of 200 VMs, through its socket. Every tenth VM has level ft, so that all hosts
// are asked in turn. The daemons share one process, and cpu-ms/op is what they and the client use together.
func BenchmarkStatus(b *testing.B) {
	const vms = 200
	p := daemontest.Start(b)
	hosts := []*daemontest.Member{p.A, p.B}
	for _, name := range []string{"c", "d", "e", "f", "g"} {
		hosts = append(hosts, p.Join(name))
	}
	for _, h := range hosts {
		h.Host.Change(func(m *hypervisor.Machine) { m.Memory = 2 << 30 })
		h.Await(func(s *v1.StatusResponse) bool { return len(s.Members) == 8 && len(s.ToDo) == 0 })
	}
	do := func(m *daemontest.Member, r *v1.DoRequest) {
		r.WithinSeconds = 45
		answer, err := daemontest.Client(m.Socket).Do(b.Context(), connect.NewRequest(r))
		require.NoError(b, err)
		require.Equal(b, v1.DoResponse_DONE, answer.Msg.State, answer.Msg.Text)
	}
	file := ""
	for i := range vms {
		level := "ha"
		if i%10 == 0 {
			level = "ft"
		}
		name := fmt.Sprint("vm", i)
		protect := &v1.Protect{Vm: name, Level: level, Boot: true, Config: "name = '" + name + "'\ntype = 'pvh'\nmemory = 1\n"}
		do(hosts[i%len(hosts)], &v1.DoRequest{Order: &v1.DoRequest_Protect{Protect: protect}})
		file += fmt.Sprintf("vm.vm%d.group = 'g%d'\n", i, i/4)
		if i%4 == 0 {
			file += fmt.Sprintf("group.g%d = {apart = 'hosts', start-order = %d}\n", i/4, 1+i%5)
		}
	}
	do(p.A, &v1.DoRequest{Order: &v1.DoRequest_Apply{Apply: &v1.Apply{File: file}}})
	p.A.Await(func(s *v1.StatusResponse) bool { return len(s.Vms) == vms && s.Redundant })

	var times []time.Duration
	client, before := daemontest.Client(p.A.Socket), processorTime(b)
	for b.Loop() {
		began := time.Now()
		_, err := client.Status(b.Context(), connect.NewRequest(&v1.StatusRequest{}))
		require.NoError(b, err)
		times = append(times, time.Since(began))
	}
	b.ReportMetric(1000*(processorTime(b)-before).Seconds()/float64(len(times)), "cpu-ms/op")
	b.ReportMetric(1000*slices.Max(times).Seconds(), "max-ms")
}

// processorTime returns what this process has used.
func processorTime(b *testing.B) time.Duration {
	var u unix.Rusage
	require.NoError(b, unix.Getrusage(unix.RUSAGE_SELF, &u))
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
