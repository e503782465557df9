package incident

import (
	"testing"

	"github.com/stretchr/testify/assert"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/core/events"
	"holdfast/xen/observe/status"
)

func TestAssess(t *testing.T) {
	type pool = status.Observation
	for name, c := range map[string]struct {
		change func(o *pool, db *v1.VM)
		want   []string
	}{
		"a cause without a kind of its own": {func(*pool, *v1.VM) {}, []string{"the pool is not redundant"}},
		"all is well":                       {func(o *pool, _ *v1.VM) { o.Redundant = true }, nil},
		"a pool without a witness":          {func(o *pool, _ *v1.VM) { o.Members = o.Members[:2] }, nil},
		"the VM's host is lost": {
			func(o *pool, db *v1.VM) { o.Unreachable, db.RunsOn, db.State = []string{"b"}, "b", v1.VM_NOT_KNOWN },
			[]string{"db is down", "host b is unreachable"},
		},
		"only this member is cut off from it": {
			func(o *pool, db *v1.VM) {
				o.Members[1].Links, db.RunsOn, db.State = []*v1.Link{{Name: "a1"}}, "b", v1.VM_NOT_KNOWN
			},
			[]string{"link a1 between a and b is down"},
		},
		"no quorum": {
			func(o *pool, db *v1.VM) {
				o.Majority, o.Unreachable, db.State = false, []string{"b", "w"}, v1.VM_STANDS_STILL
			},
			[]string{"a has no quorum", "host b is unreachable", "witness w is unreachable"},
		},
		"a copy that cannot be resynced": {func(_ *pool, db *v1.VM) { db.State = v1.VM_ONE_COPY }, []string{"db has only one copy"}},
		"a resync": {
			func(o *pool, db *v1.VM) { db.State, o.Resyncing = v1.VM_ONE_COPY, map[string]bool{"db": true} },
			[]string{"the resync of db has not finished"},
		},
		"maintenance hides neither a dead NIC nor a VM that could not boot": {
			func(o *pool, _ *v1.VM) {
				o.Maintenance, o.NoNetwork, o.Unbootable = []string{"b"}, []string{"a"}, map[string]bool{"db": true}
			},
			[]string{"the guest network on a is down", "db could not boot on its other host", "b is still in maintenance"},
		},
		"no host of the VM has the guest network": {
			func(o *pool, _ *v1.VM) { o.NoNetwork = []string{"a", "b"} },
			[]string{"clients cannot reach db", "the guest networks on a and b are down"},
		},
		"alarms": {
			func(_ *pool, db *v1.VM) { db.DivergedOn, db.UnmanagedOn = []string{"b"}, []string{"b"} },
			[]string{"the copies of db have diverged", "db was started outside Holdfast"},
		},
		"a late recovery copy": {
			func(_ *pool, db *v1.VM) { db.Recovery = &v1.Recovery{State: v1.Recovery_LATE} },
			[]string{"the recovery copy of db is late"},
		},
	} {
		db := &v1.VM{Name: "db", RunsOn: "a", OtherCopy: "b", State: v1.VM_REDUNDANT}
		o := pool{StatusResponse: &v1.StatusResponse{By: "a", Majority: true, Vms: []*v1.VM{db}, Members: []*v1.Member{
			{Name: "a", Role: "host"}, {Name: "b", Role: "host"}, {Name: "w", Role: "witness"},
		}}}
		c.change(&o, db)
		assert.Equal(t, c.want, clauses(Assess(o)), name)
	}
}

// A status is not redundant as soon as a member stops answering, which is before its heartbeats are missed.
func TestMemberThatIsFailingOpensNoIncidentYet(t *testing.T) {
	o := status.Observation{StatusResponse: &v1.StatusResponse{Majority: true, Members: []*v1.Member{{Name: "a"}, {Name: "b"}, {Name: "w"}}}}
	assert.Equal(t, []Problem{{Kind: events.ProblemNotRedundant, Name: "the pool"}}, Assess(o))
	o.Failing = true
	assert.Empty(t, Assess(o))
}
