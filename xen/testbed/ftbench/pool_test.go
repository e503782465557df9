package ftbench

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"net/rpc"
	"os"
	"os/exec"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"holdfast/engine/model"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/member"
)

// stepTimeout only ends a run that hangs.
const stepTimeout = 3 * time.Minute

// process is the benchmark's end of a Member.
type process struct {
	t      testing.TB
	client *rpc.Client
	folder string
}

// startCommand starts a command that ends with the test. Its output is shown if the test fails.
func startCommand(t testing.TB, command *exec.Cmd) {
	var output bytes.Buffer
	command.Stdout, command.Stderr = &output, &output
	require.NoError(t, command.Start())
	t.Cleanup(func() {
		_ = command.Process.Kill()
		_ = command.Wait()
		if t.Failed() {
			t.Logf("output of %s:\n%s", command.Path, &output)
		}
	})
}

// shortTempDir is t.TempDir with a name that is short enough for a socket.
func shortTempDir(t testing.TB) string {
	folder, err := os.MkdirTemp("", "ftbench")
	require.NoError(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(folder) })
	return folder
}

func startMember(t testing.TB, r row, identity *member.Identity, addresses [model.NumLinks]string) *process {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	require.NoError(t, err)
	ours, theirs := os.NewFile(uintptr(fds[0]), "member"), os.NewFile(uintptr(fds[1]), "benchmark")
	defer ours.Close()
	defer theirs.Close()
	conn, err := net.FileConn(ours)
	require.NoError(t, err)
	p := &process{t: t, client: rpc.NewClient(conn), folder: shortTempDir(t)}
	t.Cleanup(func() { _ = p.client.Close() })

	program, err := os.Executable()
	require.NoError(t, err)
	command := exec.Command(program)
	command.Env, command.ExtraFiles = append(os.Environ(), memberVariable+"=1", "GOGC="), []*os.File{theirs}
	startCommand(t, command)
	require.NoError(t, theirs.Close()) // so that a call fails if the member ends
	require.NoError(t, p.call("Start", Setup{r, identity, addresses, p.folder}, &None{}))
	return p
}

func (p *process) call(method string, argument, result any) error {
	select {
	case call := <-p.client.Go("Member."+method, argument, result, nil).Done:
		return call.Error
	case <-time.After(stepTimeout):
		return fmt.Errorf("%s did not return within %v", method, stepTimeout)
	}
}

func (p *process) measure(span Span) (r Report) {
	require.NoError(p.t, p.call("Measure", span, &r))
	return r
}

// await waits until a condition is true of the pool's status.
func (p *process) await(what string, condition func(*v1.StatusResponse) bool) {
	ctx, cancel := context.WithTimeout(p.t.Context(), stepTimeout)
	defer cancel()
	client := api.Dial(socketIn(p.folder))
	for request := (&v1.WaitRequest{WithinSeconds: 1}); ; {
		r, err := client.Wait(ctx, connect.NewRequest(request))
		require.NoError(p.t, err, "waiting for %s", what)
		if condition(r.Msg.Status) {
			return
		}
		request.After = r.Msg.Status.Cursor
	}
}

// freeAddresses returns addresses for a member's links. They are on a random loopback address, so that no other test takes their ports
// before the member listens.
func freeAddresses(t testing.TB, links ...model.Link) (addresses [model.NumLinks]string) {
	ip := fmt.Sprintf("127.%d.%d.%d", 1+rand.IntN(254), rand.IntN(256), 1+rand.IntN(254))
	for _, link := range links {
		l, err := net.Listen("tcp", ip+":0")
		require.NoError(t, err)
		defer l.Close() // together, so that they differ
		addresses[link] = l.Addr().String()
	}
	return addresses
}

// startPool forms a pool of two hosts and a witness, as "holdfast init" and "holdfast join" do.
func startPool(t testing.TB, r row) (primary, secondary *process) {
	all := []model.Link{model.LinkA1, model.LinkA2, model.LinkManagement}
	key, err := member.NewKey()
	require.NoError(t, err)
	founder, addresses := &member.Identity{Pool: "bench", ID: 1, Name: "a", Role: member.Host, Key: key, Founder: 1}, freeAddresses(t, all...)
	host, witness := &member.Token{Role: member.Host}, &member.Token{Role: member.Witness}
	for _, token := range []*member.Token{host, witness} {
		token.Pool, token.Address, token.Key = founder.Pool, addresses[model.LinkManagement], founder.Fingerprint()
		invitation, err := token.Invite(time.Now())
		require.NoError(t, err)
		founder.Invitations = append(founder.Invitations, invitation)
	}
	primary = startMember(t, r, founder, addresses)
	secondary = join(t, r, host, "b", freeAddresses(t, all...))
	join(t, r, witness, "w", freeAddresses(t, model.LinkManagement))
	primary.await("a redundant pool", func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Members) == 3 })
	return primary, secondary
}

// join retries, because a token is valid only once it is in the pool's log.
func join(t testing.TB, r row, token *member.Token, name string, addresses [model.NumLinks]string) *process {
	for end := time.Now().Add(stepTimeout); ; time.Sleep(50 * time.Millisecond) {
		identity, err := member.Join(t.Context(), token, name, addresses)
		if err == nil {
			return startMember(t, r, identity, addresses)
		}
		require.True(t, time.Now().Before(end), "%s did not join: %v", name, err)
	}
}

// protect protects the primary's guests at level ft, and waits for their first copies.
func (p *process) protect(guests int) {
	client := api.Dial(socketIn(p.folder))
	for i := range guests {
		order := &v1.Protect{Vm: guestName(i), Level: "ft", Config: fmt.Sprintf("name = '%s'\ntype = 'pvh'\nmemory = 1\n", guestName(i))}
		answer, err := client.Do(p.t.Context(), connect.NewRequest(&v1.DoRequest{Order: &v1.DoRequest_Protect{Protect: order}}))
		require.NoError(p.t, err)
		require.Equal(p.t, v1.DoResponse_DONE, answer.Msg.State, answer.Msg.Text)
	}
	p.await("the first copies", func(s *v1.StatusResponse) bool {
		redundant := 0
		for _, vm := range s.Vms {
			if vm.State == v1.VM_REDUNDANT {
				redundant++
			}
		}
		return redundant == guests
	})
}
