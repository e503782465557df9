package operate

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protojson"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/hypervisor"
	"holdfast/xen/testbed/daemontest"
)

func TestStatusHasResourcesAndLoad(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		p.A.Host.Change(func(m *hypervisor.Machine) { m.CPUs = 8 })
		p.A.Host.SetCPULoad("db", 1.5)
		p.A.Host.SetCPULoad("outsider", 0.5)
		require.NoError(t, p.A.Host.Start("outsider"))
		require.NoError(t, os.WriteFile(p.A.Image("db"), make([]byte, 1<<20), 0o600))
		config := "name = 'db'\ntype = 'pvh'\nmemory = 1\nvcpus = 2\nvif = [ 'mac=00:16:3e:00:00:07,bridge=xenbr1' ]\n" +
			"disk = [ '" + p.A.Image("db") + ",raw,xvda,rw' ]\n"
		answer := commandOf(t, p.A, &v1.DoRequest{Order: &v1.DoRequest_Protect{Protect: &v1.Protect{Vm: "db", Level: "ha", Config: config, Boot: true}}})
		require.Equal(t, v1.DoResponse_DONE, answer.State, answer.Text)
		time.Sleep(time.Minute)

		for _, m := range []*daemontest.Member{p.A, p.W} {
			out, _, _ := holdfast(t, m.Socket, "status", "db")
			require.Regexp(t, `MEMORY +VCPUS +CPU LOAD\n1 MiB +2 +75 %\n`, out)
			require.Regexp(t, `\n0 +00:16:3e:00:00:07 +xenbr1 +-\n`, out)
			require.Regexp(t, `\nxvda +1 MiB\n`, out)
			out, _, _ = holdfast(t, m.Socket, "status", "a")
			require.Regexp(t, `CPUS +CPU LOAD +DISK FREE\n8 +25 % +[\d.]+ [KMGT]iB\n`, out)
			require.Regexp(t, `\ndb +1 MiB +2 +75 %\n`, out)
		}

		described := func() (*v1.VM, *v1.Member) {
			out, _, _ := holdfast(t, p.W.Socket, "status", "--json")
			var s v1.StatusResponse
			require.NoError(t, protojson.Unmarshal([]byte(out), &s))
			return find(&s, "db"), memberNamed(&s, "a")
		}
		vm, _ := described()
		require.Equal(t, uint32(75), vm.GetCpuPercent())

		p.A.PowerOff()
		p.W.Await(func(s *v1.StatusResponse) bool { return find(s, "db").RunsOn == "b" })
		time.Sleep(30 * time.Second)
		vm, host := described()
		require.Nil(t, host.CpuPercent, "a host that is unreachable has no load")
		require.Equal(t, new(uint32(0)), vm.CpuPercent, "the load is that on its new host")

		_, _, code := holdfast(t, p.W.Socket, "stop", "db")
		require.Zero(t, code)
		vm, _ = described()
		require.Nil(t, vm.CpuPercent)
		require.Equal(t, uint64(1<<20), vm.MemoryBytes)
	})
}
