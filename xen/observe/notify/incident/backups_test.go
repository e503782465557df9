package incident

import (
	"testing"

	"github.com/stretchr/testify/assert"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/core/events"
	"holdfast/xen/observe/status"
)

func TestOverdueBackupHidesNoOtherProblem(t *testing.T) {
	o := status.Observation{StatusResponse: &v1.StatusResponse{
		Majority: true, Members: []*v1.Member{{Name: "a"}, {Name: "b"}, {Name: "w"}},
		Vms: []*v1.VM{{Name: "db", State: v1.VM_REDUNDANT, Backups: &v1.Backups{To: "nas", Overdue: true}}},
	}}
	assert.Equal(t, []Problem{
		{Kind: events.ProblemNotRedundant, Name: "the pool"}, {Kind: events.ProblemBackupOverdue, Name: "db", VM: "db"},
	}, Assess(o))
}

func TestEachDestinationHasItsOwnProblems(t *testing.T) {
	each := []*v1.Backups{{To: "nas", Failure: "full"}, {To: "tape"}, {To: "vault", Overdue: true}}
	o := status.Observation{StatusResponse: &v1.StatusResponse{
		Majority: true, Redundant: true,
		Vms: []*v1.VM{{Name: "db", State: v1.VM_REDUNDANT, Backups: &v1.Backups{Failure: "full", Overdue: true, Destinations: each}}},
	}}
	assert.Equal(t, []Problem{
		{Kind: events.ProblemBackupFailing, Name: "db to nas", VM: "db"}, {Kind: events.ProblemBackupOverdue, Name: "db to vault", VM: "db"},
	}, Assess(o))
}

func TestScheduledSnapshotsAreAlerts(t *testing.T) {
	o := status.Observation{StatusResponse: &v1.StatusResponse{
		Majority: true, Redundant: true,
		Vms: []*v1.VM{{Name: "db", State: v1.VM_REDUNDANT, SnapshotSchedule: &v1.Backups{Failure: "full", Overdue: true}}},
	}}
	assert.Equal(t, []Problem{
		{Kind: events.ProblemSnapshotOverdue, Name: "db", VM: "db"}, {Kind: events.ProblemSnapshotFailing, Name: "db", VM: "db"},
	}, Assess(o))
}
