package daemon_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

// TestReplayMakesNoEvents: a daemon that starts applies the log again, and does not report those decisions a second time.
func TestReplayMakesNoEvents(t *testing.T) { daemontest.Virtual(t, testReplayMakesNoEvents) }

func testReplayMakesNoEvents(t *testing.T) {
	p := daemontest.Start(t)
	switchOff := func() (revision string) {
		p.A.Await(func(s *v1.StatusResponse) bool { return len(s.Vms) == 1 && s.Vms[0].State == v1.VM_REDUNDANT })
		carryOut(t, p.A, &v1.DoRequest{Order: &v1.DoRequest_Stop{Stop: &v1.AboutVM{Vm: "db"}}})
		p.A.Await(func(s *v1.StatusResponse) bool {
			revision = s.Vms[0].Revision
			return s.Vms[0].State == v1.VM_OFF && !s.Vms[0].Ending
		})
		return revision
	}
	p.A.Protect("db", "ha")
	carryOut(t, p.A, &v1.DoRequest{Confirm: "db", Expect: switchOff(), Order: &v1.DoRequest_Forget{Forget: &v1.AboutVM{Vm: "db"}}})
	p.A.Protect("db", "ha")
	switchOff()
	carryOut(t, p.A, &v1.DoRequest{Order: &v1.DoRequest_Maintain{Maintain: &v1.AboutMember{Member: "b"}}})
	p.B.Await(func(*v1.StatusResponse) bool { return len(eventsOfKind(t, p.B, "evacuated")) > 0 })

	hosts := []*daemontest.Member{p.A, p.B}
	decisions := func() (texts []string) {
		for _, m := range hosts {
			for _, kind := range []string{"forgotten", "off", "maintenance", "evacuated"} {
				texts = append(texts, eventsOfKind(t, m, kind)...)
			}
		}
		return texts
	}
	before := decisions()
	for _, m := range hosts {
		m.PowerOff()
	}
	for _, m := range hosts {
		m.PowerOn()
	}
	for _, m := range hosts {
		m.Await(func(s *v1.StatusResponse) bool { return s.Majority })
	}
	require.Equal(t, before, decisions())

	carryOut(t, p.A, &v1.DoRequest{Order: &v1.DoRequest_Resume{Resume: &v1.AboutMember{Member: "b"}}})
	carryOut(t, p.A, &v1.DoRequest{Order: &v1.DoRequest_Maintain{Maintain: &v1.AboutMember{Member: "b"}}})
	p.B.Await(func(*v1.StatusResponse) bool { return len(eventsOfKind(t, p.B, "evacuated")) == 2 })
}
