package main

import (
	"context"
	"os"
	"syscall"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/member"
	"holdfast/xen/testbed/daemontest"
)

// TestWitnessWithoutRoot: root joins a machine that is set up as the package holdfast-witness leaves it. The daemon runs as
// another user, and its vote lets a VM fail over.
func TestWitnessWithoutRoot(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root can start the daemon as another user")
	}
	const user = 64123
	m := newMachine(t)
	require.NoError(t, os.Remove(m.folder+"/state/identity.json"))
	require.NoError(t, os.Chmod(m.folder, 0o755))
	require.NoError(t, os.Chmod(m.folder+"/holdfast.toml", 0o644))
	for _, folder := range []string{"/state", "/run"} {
		require.NoError(t, os.MkdirAll(m.folder+folder, 0o755))
		require.NoError(t, os.Chown(m.folder+folder, user, user))
	}
	config, err := member.ReadConfig(m.folder + "/holdfast.toml")
	require.NoError(t, err)

	p := daemontest.Start(t)
	p.A.Protect("db", "restart")
	do(t, p.A, &v1.DoRequest{Order: &v1.DoRequest_Leave{Leave: &v1.AboutMember{Member: "w"}}})
	invitation, err := daemontest.Client(p.A.Socket).Invite(t.Context(), connect.NewRequest(&v1.InviteRequest{Role: "witness", Name: "w2"}))
	require.NoError(t, err)
	token, err := member.ParseToken(invitation.Msg.Token)
	require.NoError(t, err)
	identity, err := member.Join(t.Context(), token, "w2", config.Network.Addresses())
	require.NoError(t, err)
	require.NoError(t, identity.Write(m.folder+"/state"))
	key, err := os.Stat(m.folder + "/state/identity.json")
	require.NoError(t, err)
	require.EqualValues(t, user, key.Sys().(*syscall.Stat_t).Uid)
	require.Equal(t, os.FileMode(0o600), key.Mode())

	cmd, said := m.command(context.Background())
	cmd.Path, cmd.Dir = "/proc/self/exe", "/" // the test's own folders are closed to others
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: user, Gid: user}}
	require.NoError(t, cmd.Start())
	defer func() {
		_ = cmd.Process.Kill()
		if _ = cmd.Wait(); t.Failed() {
			t.Log(said)
		}
	}()
	witness := api.Dial(m.folder + "/run/" + member.Socket)
	// It takes the number of w, whose last heartbeats b may still count. Only the witness itself knows that it has caught up.
	require.Eventually(t, func() bool {
		s, err := witness.Status(t.Context(), connect.NewRequest(&v1.StatusRequest{}))
		return err == nil && s.Msg.Redundant && len(s.Msg.Vms) == 1
	}, time.Minute, 100*time.Millisecond, "the new witness has the pool's log")
	p.B.Await(func(s *v1.StatusResponse) bool { return s.Redundant && len(s.ToDo) == 0 && hears(s, "w2") })

	p.W.Stop()
	p.A.Stop()
	require.Eventually(t, func() bool {
		s, err := witness.Status(t.Context(), connect.NewRequest(&v1.StatusRequest{}))
		return err == nil && s.Msg.Majority && len(s.Msg.Vms) == 1 && s.Msg.Vms[0].RunsOn == "b"
	}, time.Minute, 100*time.Millisecond, "b has a quorum only with the new witness")
}

func hears(s *v1.StatusResponse, name string) bool {
	for _, m := range s.Members {
		if m.Name == name {
			return m.State == v1.Member_WELL
		}
	}
	return false
}

func do(t *testing.T, at *daemontest.Member, order *v1.DoRequest) {
	t.Helper()
	answer, err := daemontest.Client(at.Socket).Do(t.Context(), connect.NewRequest(order))
	require.NoError(t, err)
	require.Equal(t, v1.DoResponse_DONE, answer.Msg.State, answer.Msg.Text)
}
