package daemon_test

import (
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/member"
	"holdfast/xen/member/link"
	"holdfast/xen/testbed/daemontest"
)

// TestMachinesJoinAtOnce: whoever sets up several machines at once has each of them invited and taken in, with a number of its own.
func TestMachinesJoinAtOnce(t *testing.T) { daemontest.Virtual(t, testMachinesJoinAtOnce) }

func testMachinesJoinAtOnce(t *testing.T) {
	p := daemontest.Start(t)
	var group sync.WaitGroup
	found := make([]*member.Identity, 6)
	for i := range found {
		at, name := []*daemontest.Member{p.A, p.B}[i%2], "new"+strconv.Itoa(i)
		group.Go(func() {
			answer, err := daemontest.Client(at.Socket).Invite(t.Context(), connect.NewRequest(&v1.InviteRequest{Role: "host", Name: name}))
			if !assert.NoError(t, err) {
				return
			}
			token, err := member.ParseToken(answer.Msg.Token)
			assert.NoError(t, err)
			found[i], err = member.JoinOver(t.Context(), p.Links, token, name, [model.NumLinks]string{})
			assert.NoError(t, err)
		})
	}
	group.Wait()
	taken := map[model.NodeID]string{}
	for _, i := range found {
		require.NotNil(t, i)
		require.Empty(t, taken[i.ID], "%s has the same number", i.Name)
		taken[i.ID] = i.Name
	}
}

func TestOneTokenAdmitsOneOfSeveralMachines(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		answer, err := daemontest.Client(p.B.Socket).Invite(t.Context(), connect.NewRequest(&v1.InviteRequest{Role: "host"}))
		require.NoError(t, err)
		token, err := member.ParseToken(answer.Msg.Token)
		require.NoError(t, err)
		var group sync.WaitGroup
		var admitted atomic.Int32
		for i := range 6 {
			group.Go(func() {
				if _, err := member.JoinOver(t.Context(), p.Links, token, "new"+strconv.Itoa(i), [model.NumLinks]string{}); err == nil {
					admitted.Add(1)
				}
			})
		}
		group.Wait()
		require.EqualValues(t, 1, admitted.Load())
	})
}

// TestNumbersOfNewMembers: no two machines get the same number, though other members take them in at the same moment.
func TestNumbersOfNewMembers(t *testing.T) { daemontest.Virtual(t, testNumbersOfNewMembers) }

func testNumbersOfNewMembers(t *testing.T) {
	p := daemontest.Start(t)
	var group sync.WaitGroup
	numbers := make([]model.NodeID, 6)
	for i := range numbers {
		at, name := []*daemontest.Member{p.A, p.B, p.W}[i%3], "new"+strconv.Itoa(i)
		group.Go(func() {
			w, err := at.Daemon.Admit(link.Member{Name: name, Key: link.Fingerprint(name)}, member.Host)
			assert.NoError(t, err)
			numbers[i] = w.ID
		})
	}
	group.Wait()
	slices.Sort(numbers)
	require.Equal(t, []model.NodeID{4, 5, 6, 7, 8, 9}, numbers)
}

// TestJoinManyVMs: a new member learns all that the pool knows, though that is much.
func TestJoinManyVMs(t *testing.T) { daemontest.Virtual(t, testJoinManyVMs) }

func testJoinManyVMs(t *testing.T) {
	p := daemontest.Start(t)
	for _, m := range []*daemontest.Member{p.A, p.B, p.W} { // so that the log begins with a snapshot
		m.Stop()
		m.Start()
	}
	for vm := range model.VMID(80) {
		answer, err := p.A.Daemon.Ask(t.Context(), model.Command{Kind: model.CommandDocument, VM: 1000 + vm, Number: 9, Data: strings.Repeat("x", model.MaxDocument)})
		require.NoError(t, err)
		require.Equal(t, model.NoticeDone, answer.Kind, answer.Detail)
	}
	c := p.Join("c")
	c.Await(func(s *v1.StatusResponse) bool { return len(s.Members) == 4 })
}
