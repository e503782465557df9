package echo

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"holdfast/xen/testbed/netns"
)

const (
	owner = "0123456789abcdef"
	// patience is for an answer that has to come, and moment for one that must not.
	patience, moment = 20 * time.Second, 20 * time.Millisecond
)

// pair is a primary and a secondary, each in a namespace of its own.
type pair struct {
	*testing.T
	primary, secondary func(func())
	from               netip.Addr
	to                 netip.AddrPort
}

// onPair runs a test over IPv4 and IPv6. The secondary has its address on a bridge.
func onPair(t *testing.T, test func(*pair)) {
	netns.Need(t)
	for from, to := range map[string]string{"10.1.1.1": "10.1.1.2:9470", "fd00::1": "[fd00::2]:9470"} {
		t.Run(from, func(t *testing.T) {
			p := &pair{t, netns.Host(t, "hf-asks"), netns.Host(t, "hf-echoes"), netip.MustParseAddr(from), netip.MustParseAddrPort(to)}
			netns.Sh(t, fmt.Sprintf(`
ip netns exec hf-asks sh -c 'echo 0 >/proc/sys/net/ipv6/conf/default/accept_dad'
ip netns exec hf-echoes sh -c 'echo 0 >/proc/sys/net/ipv6/conf/default/accept_dad'
ip -n hf-asks link add eth1 type veth peer name eth1 netns hf-echoes
ip -n hf-echoes link add br0 type bridge
ip -n hf-echoes link set eth1 master br0 up
ip -n hf-echoes link set br0 up
ip -n hf-asks link set eth1 up
ip -n hf-asks address add %v/24 dev eth1
ip -n hf-echoes address add %v/24 dev br0`, p.from, p.to.Addr()))
			test(p)
		})
	}
}

func (p *pair) listen(owner string) *Responder {
	r, err := NewResponder(owner)
	require.NoError(p, err)
	p.Cleanup(func() { p.secondary(func() { _ = r.Close() }) })
	if p.secondary(func() { err = r.Listen(p.to) }); errors.Is(err, unix.ENOENT) {
		netns.Unsupported(p, err) // the kernel lacks a module
	}
	require.NoError(p, err)
	return r
}

func (p *pair) dial() (a *Asker) {
	var err error
	p.primary(func() { a, err = Dial(p.from, p.to) })
	require.NoError(p, err)
	p.Cleanup(func() { _ = a.Close() })
	return a
}

// answers demands an answer both for an Asker that sleeps and for one that polls.
func (p *pair) answers(t Ticket) {
	a := p.dial()
	require.NoError(p, a.sleep(&t, time.Now().Add(patience)))
	require.NoError(p, a.poll(&t, time.Now().Add(longestPoll), time.Now().Add(patience)))
}

func (p *pair) isSilent(t Ticket) {
	a := p.dial()
	require.Error(p, a.sleep(&t, time.Now().Add(moment)))
	require.Error(p, a.poll(&t, time.Now().Add(longestPoll), time.Now().Add(moment)))
}

func TestKernelAnswersUntilTheWithdrawal(t *testing.T) {
	onPair(t, func(p *pair) {
		r := p.listen(owner)
		ofOneVM, ofAnother := r.Issue(256), r.Issue(256)
		require.Len(p, ofOneVM, 256)
		a := p.dial()
		for _, ticket := range Decode(Encode(ofOneVM)) {
			require.NoError(p, a.Ask(ticket, patience))
		}
		require.NoError(p, r.Withdraw(ofOneVM))
		p.isSilent(ofOneVM[0])
		p.isSilent(ofOneVM[255])
		p.answers(ofAnother[0])
		var err error
		p.secondary(func() { err = r.Close() })
		require.NoError(p, err)
		require.Empty(p, netns.Sh(p.T, "tc -n hf-echoes filter show dev br0 ingress"))
		p.isSilent(ofAnother[1])
	})
}

// A veth pair verifies no checksum unless the sender has computed it, as a sender with a cork does.
func TestAnswerHasAValidChecksum(t *testing.T) {
	onPair(t, func(p *pair) {
		ticket := p.listen(owner).Issue(1)[0]
		a := p.dial()
		p.answers(ticket)
		require.NoError(p, unix.Send(a.polled, ticket.question[:8], unix.MSG_MORE))
		require.NoError(p, unix.Send(a.polled, ticket.question[8:], 0))
		require.Eventually(p, func() bool {
			var answer secret
			_, err := unix.Read(a.polled, answer[:])
			return err == nil && answer == ticket.answer
		}, patience, time.Millisecond)
	})
}

func TestWrongSecretsCountForNothing(t *testing.T) {
	onPair(t, func(p *pair) {
		tickets := p.listen(owner).Issue(2)
		p.answers(tickets[0])
		for _, i := range []int{0, secretBytes - 1} {
			wrongQuestion, wrongAnswer := tickets[0], tickets[0]
			wrongQuestion.question[i]++
			wrongAnswer.answer[i]++
			p.isSilent(wrongQuestion)
			p.isSilent(wrongAnswer)
		}
		p.isSilent(Ticket{question: tickets[0].question, answer: tickets[1].answer}) // an earlier answer comes again
	})
}

func TestOtherDatagramsPass(t *testing.T) {
	onPair(t, func(p *pair) {
		p.listen(owner).Issue(1)
		var socket *net.UDPConn
		var err error
		p.secondary(func() { socket, err = net.ListenUDP("udp", net.UDPAddrFromAddrPort(p.to)) })
		require.NoError(p, err)
		defer socket.Close()
		require.NoError(p, socket.SetDeadline(time.Now().Add(patience)))
		a := p.dial()
		for _, size := range []int{1, secretBytes, 1000} {
			_, err := a.sleeping.Write(make([]byte, size))
			require.NoError(p, err)
			n, err := socket.Read(make([]byte, 2000))
			require.NoError(p, err)
			require.Equal(p, size, n)
		}
		require.ErrorIs(p, a.Ask(Ticket{answer: secret{1}}, moment), os.ErrDeadlineExceeded)
	})
}

// The first Responder stands for that of a killed process which has not closed its files yet.
func TestSuccessorWithdrawsWhatItsPredecessorLeft(t *testing.T) {
	onPair(t, func(p *pair) {
		left, ofAnotherMember := p.listen(owner).Issue(256), p.listen("fedcba9876543210").Issue(1)
		p.answers(left[0])
		require.NoError(p, WithdrawAll(owner))
		p.isSilent(left[1])
		p.isSilent(left[255])
		p.answers(ofAnotherMember[0])
		p.answers(p.listen(owner).Issue(1)[0])
	})
}

// The next daemon may be of a release that knows no tickets.
func TestAnswersEndWithTheProcess(t *testing.T) {
	onPair(t, func(p *pair) {
		r := p.listen(owner)
		ticket, l := r.Issue(1)[0], r.listeners[p.to]
		p.answers(ticket)
		require.NoError(p, errors.Join(r.tickets.Close(), l.entry.Close(), l.array.Close())) // as the kernel does for a killed process
		a := p.dial()
		require.Eventually(p, func() bool { return errors.Is(a.Ask(ticket, moment), unix.ECONNREFUSED) }, patience, time.Millisecond)

		p.answers(p.listen(owner).Issue(1)[0])
		filters := netns.Sh(p.T, "tc -n hf-echoes filter show dev br0 ingress")
		require.Equal(p, 1, strings.Count(filters, "holdfast-barriers"), filters)
	})
}

// CAP_BPF is enough to answer, but listing the maps takes CAP_SYS_ADMIN.
func TestNoResponderThatWithdrawAllCannotFind(t *testing.T) {
	netns.Need(t)
	runtime.LockOSThread() // the thread ends with the test
	header, sets := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, [2]unix.CapUserData{}
	require.NoError(t, unix.Capget(&header, &sets[0]))
	sets[0].Effective &^= 1 << unix.CAP_SYS_ADMIN
	require.NoError(t, unix.Capset(&header, &sets[0]))

	require.NoError(t, WithdrawAll(owner))
	_, err := NewResponder(owner)
	require.ErrorIs(t, err, os.ErrPermission)
}

func TestWithdrawalGoesPastMissingTickets(t *testing.T) {
	onPair(t, func(p *pair) {
		r := p.listen(owner)
		tickets := r.Issue(5)
		for _, i := range []int{0, 2, 4} {
			require.NoError(p, r.tickets.Delete(tickets[i].question))
		}
		p.answers(tickets[3])
		require.NoError(p, r.Withdraw(tickets))
		p.isSilent(tickets[1])
		p.isSilent(tickets[3])
	})
}

func TestFullMapIssuesFewer(t *testing.T) {
	onPair(t, func(p *pair) {
		r := p.listen(owner)
		require.Len(p, r.Issue(capacity-3), capacity-3)
		last := r.Issue(256)
		require.Len(p, last, 3)
		p.answers(last[2])
		require.Empty(p, r.Issue(256))
		require.NoError(p, r.Withdraw(last))
		require.Len(p, r.Issue(3), 3)
	})
}

func TestListenFollowsTheAddress(t *testing.T) {
	onPair(t, func(p *pair) {
		r, address := p.listen(owner), p.to.Addr().String()+"/24"
		netns.Sh(p.T, "ip -n hf-echoes address flush dev br0")
		var err error
		p.secondary(func() { err = r.Listen(p.to) })
		require.ErrorContains(p, err, "no Ethernet device has the address")
		netns.Sh(p.T, "ip -n hf-echoes link set eth1 nomaster; ip -n hf-echoes address add "+address+" dev eth1")
		p.secondary(func() { err = r.Listen(p.to) })
		require.NoError(p, err)
		p.answers(r.Issue(1)[0])
	})
}

func FuzzDecode(f *testing.F) {
	f.Add(make([]byte, 2*secretBytes))
	f.Add(make([]byte, 3*secretBytes))
	f.Fuzz(func(t *testing.T, data []byte) {
		if tickets := Decode(data); tickets != nil {
			require.Equal(t, data, Encode(tickets))
		}
	})
}
