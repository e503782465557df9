package daemon_test

import (
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/member"
	"holdfast/xen/testbed/daemontest"
)

// TestTokens: a token counts once, for a machine that can join. One that is refused keeps it, and others that come at the same time disturb nobody.
func TestTokens(t *testing.T) { daemontest.Virtual(t, testTokens) }

func testTokens(t *testing.T) {
	p := daemontest.Start(t)
	invite := func(role, name string) (*member.Token, error) {
		answer, err := daemontest.Client(p.A.Socket).Invite(t.Context(), connect.NewRequest(&v1.InviteRequest{Role: role, Name: name}))
		if err != nil {
			return nil, err
		}
		return member.ParseToken(answer.Msg.Token)
	}
	join := func(token *member.Token, name string) (*member.Identity, error) {
		return member.JoinOver(t.Context(), p.Links, token, name, [model.NumLinks]string{"", "", "127.0.0.1:1"})
	}
	_, err := invite("host", "b")
	require.Equal(t, connect.CodeFailedPrecondition, connect.CodeOf(err))
	require.ErrorContains(t, err, "under another name, let it join, and then run: holdfast leave b")
	_, err = invite("witness", "")
	require.ErrorContains(t, err, "holdfast leave w")

	token, err := invite("host", "")
	require.NoError(t, err)
	_, err = join(token, "b")
	require.ErrorContains(t, err, "Choose another name with --name")
	_, err = join(token, "../c")
	require.ErrorContains(t, err, "is not a valid name")
	c, err := join(token, "c")
	require.NoError(t, err, "it can do what it was told")
	_, err = join(token, "x")
	require.ErrorContains(t, err, "already used")

	type answer struct {
		identity *member.Identity
		err      error
	}
	answers, numbers := make(chan answer), map[model.NodeID]bool{c.ID: true}
	tokens := map[string]*member.Token{}
	for _, name := range []string{"d", "e", "f"} {
		tokens[name], err = invite("host", name)
		require.NoError(t, err)
	}
	for name, token := range tokens {
		go func() {
			identity, err := join(token, name)
			answers <- answer{identity, err}
		}()
	}
	for range tokens {
		a := <-answers
		require.NoError(t, a.err)
		require.False(t, numbers[a.identity.ID], "two have the number %d", a.identity.ID)
		numbers[a.identity.ID] = true
	}
}

// TestMachineThatIsSetUpAnew: a new witness may have the address of the old one, and nobody takes it for a stranger.
func TestMachineThatIsSetUpAnew(t *testing.T) { daemontest.Virtual(t, testMachineThatIsSetUpAnew) }

func testMachineThatIsSetUpAnew(t *testing.T) {
	p := daemontest.Start(t)
	p.Join("c") // numbers are given anew from the end only
	p.W.Stop()
	answer, err := daemontest.Client(p.A.Socket).Do(t.Context(), connect.NewRequest(&v1.DoRequest{Order: &v1.DoRequest_Leave{Leave: &v1.AboutMember{Member: "w"}}}))
	require.NoError(t, err)
	require.Equal(t, v1.DoResponse_DONE, answer.Msg.State, answer.Msg.Text)
	p.Replace(p.W, "witness", "w2")
	whole := func(s *v1.StatusResponse) bool { return s.Redundant && len(s.ToDo) == 0 && len(s.Members) == 4 }
	p.A.Await(whole)
	for end := time.Now().Add(13 * time.Second); time.Now().Before(end); time.Sleep(time.Second) { // a stranger is told of after 10 s
		s := p.A.Status()
		require.NotNil(t, s)
		require.True(t, whole(s), "%v", s)
	}
}

// TestFounderThatIsSetUpAnew: the host that began the pool can lose all that it knew, and join as another one.
func TestFounderThatIsSetUpAnew(t *testing.T) { daemontest.Virtual(t, testFounderThatIsSetUpAnew) }

func testFounderThatIsSetUpAnew(t *testing.T) {
	p := daemontest.Start(t)
	p.A.Protect("db", "ft")
	p.B.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.Vms) == 1 })
	p.A.PowerOff()
	p.B.Await(func(s *v1.StatusResponse) bool { return s.Vms[0].RunsOn == "b" })
	p.A.Host.PowerOn()
	p.Replace(p.A, "host", "a2")
	answer, err := daemontest.Client(p.B.Socket).Do(t.Context(), connect.NewRequest(&v1.DoRequest{Order: &v1.DoRequest_Leave{Leave: &v1.AboutMember{Member: "a"}}}))
	require.NoError(t, err)
	require.Equal(t, v1.DoResponse_DONE, answer.Msg.State, answer.Msg.Text)
	p.B.Await(func(s *v1.StatusResponse) bool {
		return s.Redundant && len(s.ToDo) == 0 && len(s.Members) == 3 && s.Vms[0].RunsOn == "b" && s.Vms[0].OtherCopy == "a2"
	})
}

// TestHostWithoutItsCables: whoever forgets the addresses of the second host on the links between both is told so, although all works.
func TestHostWithoutItsCables(t *testing.T) { daemontest.Virtual(t, testHostWithoutItsCables) }

func testHostWithoutItsCables(t *testing.T) {
	p := daemontest.Start(t)
	p.B.Stop()
	p.B.Forget(model.LinkA1)
	p.B.Forget(model.LinkA2)
	p.B.Start()
	const want = "b has no address on a1 and a2, although a has one, so replication uses another network. Set it in holdfast.toml on b, then run: systemctl restart holdfastd"
	require.Equal(t, want, p.W.AwaitToDo("LINK_MISSING", "", "b").Text)
}
