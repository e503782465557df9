package costbench

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cilium/ebpf"
	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/network/echo"
	"holdfast/xen/testbed/daemontest"
)

// kernelAnswersVariable turns on Config.KernelAnswers in the daemons' processes.
const kernelAnswersVariable = "HOLDFAST_BENCH_KERNEL_ANSWERS"

// useKernelAnswers is for the daemons that start from now on. Their programs go on the loopback device.
func useKernelAnswers(t testing.TB) {
	responder, err := echo.NewResponder("0")
	if err == nil {
		err = errors.Join(responder.Listen(netip.MustParseAddrPort("127.0.0.1:1")), responder.Close())
	}
	if errors.Is(err, os.ErrPermission) || errors.Is(err, os.ErrNotExist) {
		t.Skip(err)
	}
	require.NoError(t, err)
	t.Setenv(kernelAnswersVariable, "1")
}

// awaitKernelAnswers asks the guest until each reply has a barrier, and the secondary's daemon answers few of them.
func awaitKernelAnswers(t testing.TB, primary, secondary *daemontest.Member) {
	const replies = 100
	deadline := time.Now().Add(time.Minute)
	for {
		barriers, acks := primary.Counts().Requests, secondary.Counts().Acks
		for range replies {
			primary.AskGuest("db")
		}
		if primary.Counts().Requests-barriers >= replies && secondary.Counts().Acks-acks <= replies/10 {
			return
		}
		require.True(t, time.Now().Before(deadline), "the secondary's daemon goes on answering the barriers")
	}
}

// ticketsOf returns the kernel's map of a member's tickets, which is the only hash map of its process.
func ticketsOf(t *testing.T, m *daemontest.Member) *ebpf.Map {
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fdinfo/*", m.Pid())) // the pattern is valid
	for _, file := range files {
		text, _ := os.ReadFile(file) // it may have been closed
		if strings.Contains(string(text), fmt.Sprintf("map_type:\t%d\n", ebpf.Hash)) {
			_, id, _ := strings.Cut(string(text), "map_id:")
			tickets, err := ebpf.NewMapFromID(ebpf.MapID(firstNumber(id)))
			require.NoError(t, err)
			t.Cleanup(func() { _ = tickets.Close() })
			return tickets
		}
	}
	require.FailNow(t, "the daemon has no map of tickets")
	return nil
}

// questionsOf lists the keys of a map that nobody changes meanwhile. A change reorders its bucket, which an iteration may then never leave.
func questionsOf(t *testing.T, tickets *ebpf.Map) (questions [][]byte) {
	var question, answer []byte
	all := tickets.Iterate()
	for all.Next(&question, &answer) {
		questions = append(questions, slices.Clone(question))
	}
	require.NoError(t, all.Err())
	return questions
}

func isEmpty(t *testing.T, tickets *ebpf.Map) bool {
	question, err := tickets.NextKeyBytes(nil)
	require.NoError(t, err)
	return question == nil
}

func awaitState(m *daemontest.Member, state v1.VM_State, primary string) {
	m.Await(func(s *v1.StatusResponse) bool {
		return len(s.Vms) == 1 && s.Vms[0].State == state && s.Vms[0].RunsOn == primary
	})
}

func TestKernelAnswersAcrossFailures(t *testing.T) {
	useKernelAnswers(t)
	p := daemontest.StartServers(t)
	a, b := p.A.Name(), p.B.Name()
	p.A.ProtectDisk("db", "ha", mib)
	awaitState(p.A, v1.VM_REDUNDANT, a)
	awaitKernelAnswers(t, p.A, p.B)

	t.Log("the secondary's daemon is killed, and its map outlasts it")
	left := ticketsOf(t, p.B)
	p.B.Kill()
	require.False(t, isEmpty(t, left))
	p.B.Start()
	require.True(t, isEmpty(t, left))
	awaitKernelAnswers(t, p.A, p.B)
	awaitState(p.A, v1.VM_REDUNDANT, a)

	t.Log("the secondary's daemon hangs, which its kernel must not hide (R14)")
	p.B.Pause()
	p.A.AskGuest("db")
	awaitState(p.A, v1.VM_ONE_COPY, a)
	p.B.Continue()
	awaitState(p.A, v1.VM_REDUNDANT, a)
	awaitKernelAnswers(t, p.A, p.B)

	t.Log("the primary's daemon hangs with unspent tickets, and the secondary takes over (R2)")
	p.A.Pause()
	awaitState(p.B, v1.VM_ONE_COPY, b)
	require.True(t, isEmpty(t, ticketsOf(t, p.B)))
	p.A.Continue()
	awaitState(p.B, v1.VM_REDUNDANT, b)
	awaitKernelAnswers(t, p.B, p.A)
}

func TestUnansweredQuestionsGoToTheDaemon(t *testing.T) {
	useKernelAnswers(t)
	p := daemontest.StartServers(t)
	p.A.ProtectDisk("db", "ha", mib)
	awaitState(p.A, v1.VM_REDUNDANT, p.A.Name())
	awaitKernelAnswers(t, p.A, p.B)

	// Wrong answers are as good as none, and leave the secondary able to withdraw its tickets.
	tickets, acks := ticketsOf(t, p.B), p.B.Counts().Acks
	p.B.Pause() // or it might replace them meanwhile
	for _, question := range questionsOf(t, tickets) {
		require.NoError(t, tickets.Put(question, make([]byte, tickets.ValueSize())))
	}
	p.B.Continue()
	p.A.AskGuest("db")
	require.Greater(t, p.B.Counts().Acks, acks)
	awaitKernelAnswers(t, p.A, p.B)
}
