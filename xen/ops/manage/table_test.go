package manage

import (
	"context"
	"maps"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protojson"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/ops/manage/runner"
	"holdfast/xen/pool/activity"
)

func TestEveryCommandHasARow(t *testing.T) {
	var names []string
	fields := new(v1.DoRequest).ProtoReflect().Descriptor().Oneofs().ByName("order").Fields()
	for i := range fields.Len() {
		names = append(names, string(fields.Get(i).Name()))
	}
	table := assemble(Config{}).runner.Commands
	require.ElementsMatch(t, names, slices.Collect(maps.Keys(table)))
	for name, c := range table {
		require.Contains(t, activity.Commands(), activity.Command(name), "%s must declare its conflicts in package activity", name)
		require.GreaterOrEqual(t, c.Role, api.Operator, "%s needs a role", name)
		require.NotEqual(t, c.Plan == nil, c.Inspect == nil, "%s needs either a planner or an inspector", name)
		require.Equal(t, c.Role == api.Admin || c.AdminIf != nil, c.Line != nil || c.Reduced != nil, "%s: what is an operator told?", name)
		require.True(t, c.Confirm == nil || c.Role == api.Admin, "%s is confirmed, so it is for an administrator", name)
	}
}

// This Manager has no toolstack, inventory or volumes, and its pool has none of the names: an inspector or planner would panic, or
// give another refusal.
func TestRoleIsCheckedBeforeInspection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, operator := startAlone(t), api.Principal{Name: "ann", Role: api.Operator}
		for body, line := range map[string]string{
			`"protectGuest": {"vm": "db", "level": "ha", "on": "b", "boot": true}`: "protect db ha --on b --boot",
			`"protectShared": {"vm": "db", "level": "restart", "config": "x"}`:     "protect db restart --shared",
			`"forget": {"vm": "my db"}, "confirm": "my db"`:                        "forget 'my db'",
			`"forget": {"vm": "db"}, "dryRun": true`:                               "forget db",
			`"configure": {"vm": "db", "vcpus": 2}`:                                "config db vcpus=2",
			`"addRecovery": {"vm": "db", "bridges": {}}`:                           "recovery add db --bridge none",
			`"keepCopy": {"vm": "db", "on": "b"}`:                                  "keep-copy db --on b",
			`"drill": {"member": "b"}`:                                             "drill b",
			`"apply": {"fileName": "pool.toml"}`:                                   "apply pool.toml",
			`"restore": {"vm": "db"}`:                                              "restore db FILE",
		} {
			r := &v1.DoRequest{}
			require.NoError(t, protojson.Unmarshal([]byte("{"+body+"}"), r))
			answer, err := m.Do(t.Context(), operator, r)
			require.NoError(t, err)
			require.Equal(t, "ann may not run this command: it requires an administrator.", answer.Text, body)
			require.Equal(t, "sudo holdfast "+line, answer.Next)
		}

		answer, err := m.Download(t.Context(), operator, &v1.DoRequest{Order: &v1.DoRequest_Backup{Backup: &v1.Backup{Vm: "db"}}}, nil)
		require.NoError(t, err)
		require.Equal(t, "sudo holdfast backup db FILE", answer.Next)

		answer, err = m.Do(t.Context(), api.Principal{Name: "ward", Role: api.Viewer}, &v1.DoRequest{Order: &v1.DoRequest_Clear{}})
		require.NoError(t, err)
		require.Equal(t, "ward may not run commands.", answer.Text)
	})
}

// The name in a set command may become that of a member while the hosts are asked.
func TestRoleIsCheckedAgainAfterInspection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, inspected := startAlone(t), false
		m.runner.Commands["clear"] = runner.Command{
			Role: api.Operator, AdminIf: func(runner.Request) bool { return inspected }, Line: runner.Typed("clear"),
			Inspect: func(context.Context, runner.Request) (runner.Planner, error) {
				inspected = true
				return m.runner.PlanClear, nil
			},
		}
		answer, err := m.Do(t.Context(), api.Principal{Name: "ann", Role: api.Operator}, &v1.DoRequest{Order: &v1.DoRequest_Clear{Clear: &v1.Clear{}}})
		require.NoError(t, err)
		require.Equal(t, "ann may not run this command: it requires an administrator.", answer.Text)
	})
}
