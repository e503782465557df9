package operate

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

func TestOverrideNamesUndoneSettings(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		s := newTwoSites(t)
		succeeds(t, s.A, "settings", "alert.after=30s")
		time.Sleep(3 * time.Second)
		s.C.Stop()
		succeeds(t, s.A, "settings", "heartbeat.url=https://127.0.0.1/s3cr3t")
		succeeds(t, s.A, "set", "db", "start-order=2")
		time.Sleep(3 * time.Second)

		const undone = "a change of the setting heartbeat.url and a change of the policies of db"
		require.Contains(t, s.overrideOnC(s.B, s.A), "the pool   is ROLLED BACK: c has missed "+undone)
		require.Contains(t, s.C.AwaitToDo("SETTINGS_UNDONE", "", "").Text, "may have undone "+undone+". Repeat")
		require.NotContains(t, succeeds(t, s.C, "events"), "s3cr3t")

		require.Contains(t, succeeds(t, s.C, "clear"), "is accepted")
		s.A.PowerOn()
		s.B.PowerOn()
		time.Sleep(time.Minute)
		require.Nil(t, daemontest.FindToDo(s.A.Status(), "SETTINGS_UNDONE", "", ""), "later reports do not reopen it")
	})
}

func TestOverrideRevivesNoMemberAndNoToken(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		p.Join("stolen").PowerOff()
		used, unused := p.InviteHost(), p.InviteHost()
		time.Sleep(30 * time.Second)
		p.B.PowerOff()
		time.Sleep(10 * time.Second)
		require.NoError(t, p.Redeem(used, "d"))
		succeeds(t, p.A, "leave", "stolen", "--confirm", "stolen")
		p.A.PowerOff()
		p.W.PowerOff()
		p.B.PowerOn()
		time.Sleep(30 * time.Second)
		succeeds(t, p.B, "declare-dead", "a", "--confirm", "a")
		require.Equal(t, "stolen", memberNamed(p.B.Status(), "stolen").GetName())

		p.A.PowerOn()
		p.W.PowerOn()
		p.B.Await(func(s *v1.StatusResponse) bool { return memberNamed(s, "stolen").GetName() == "" })
		require.Contains(t, p.B.AwaitToDo("SETTINGS_UNDONE", "", "").Text, "the removal of the member stolen")
		require.ErrorContains(t, p.Redeem(used, "e"), "already used")
		require.NoError(t, p.Redeem(unused, "f"))
	})
}
