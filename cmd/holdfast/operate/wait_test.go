package operate

import (
	"errors"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
	guests "holdfast/xen/testbed/memory"
)

func TestWaitForAShutdownWithoutQuorum(t *testing.T) {
	// The guest ignores its power button, and a loses quorum 5 s from now.
	start := func(t *testing.T) *daemontest.Member {
		p := daemontest.Start(t)
		protectOnA(p, "db", "ha", "")
		p.A.Host.Fail(guests.Ending, math.MaxInt)
		time.AfterFunc(5*time.Second, func() {
			p.B.PowerOff()
			p.W.PowerOff()
		})
		return p.A
	}
	daemontest.RunVirtual(t, "stop", func(t *testing.T) {
		a := start(t)
		require.Contains(t, succeeds(t, a, "stop", "db", "--timeout", "30s", "--within", "2m"), "a has no quorum")
		require.Empty(t, domainsOn(t, a))
	})
	daemontest.RunVirtual(t, "maintain", func(t *testing.T) {
		a := start(t)
		succeeds(t, a, "stop", "db", "--timeout", "60s", "--no-wait")
		time.Sleep(20 * time.Second)
		_, errs, code := holdfast(t, a.Socket, "maintain", "--until-boot")
		require.Equal(t, exitNoAnswer, code, errs)
		require.Empty(t, domainsOn(t, a))
	})
}

func TestWaitWithoutConfirmation(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		args   []string
		state  v1.VM_State
		quorum bool
		code   int
	}{
		{[]string{"set", "db", "level=ha"}, v1.VM_NOT_KNOWN, true, 0},
		{[]string{"set", "db", "level=ha"}, v1.VM_ONE_COPY, true, exitUnfinished},
		{[]string{"protect", "db", "ha"}, v1.VM_OFF, false, exitUnfinished},
		{[]string{"maintain", "b"}, v1.VM_REDUNDANT, false, exitUnfinished},
	} {
		member := &scripted{
			status: &v1.StatusResponse{
				Majority: c.quorum,
				Members:  []*v1.Member{{Name: "b", State: v1.Member_MAINTENANCE}},
				Vms:      []*v1.VM{{Name: "db", Level: "ha", State: c.state}},
			},
			do: func(*v1.DoRequest) (*v1.DoResponse, error) {
				return &v1.DoResponse{State: v1.DoResponse_DONE, PolicyPlan: &v1.PolicyPlan{LevelChanges: []string{"db"}}}, nil
			},
			wait: errors.New("the command still waits"),
		}
		member.news.Store(1)
		_, errs, code := holdfast(t, member.serve(t), c.args...)
		require.Equal(t, c.code, code, "%v with %v: %s", c.args, c.state, errs)
	}
}
