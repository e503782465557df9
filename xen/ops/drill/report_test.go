package drill

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/core/node"
)

func TestReportFitsTheLog(t *testing.T) {
	for nameLength, complete := range map[int]bool{40: true, 250: false} {
		report := &v1.Drill{Host: "b"}
		for i := range 200 {
			name := fmt.Sprintf("%0*d", nameLength, i)
			report.Vms = append(report.Vms, &v1.Drill_Interruption{Vm: name, Level: "restart", RanOnHost: true, Rebooted: true, Ms: new(uint32(100_000 + i))})
		}
		report.Vms[7].Ms = nil
		data := node.Create(reportKey, encode(report)).Data
		require.LessOrEqual(t, len(data), model.MaxDocument)
		stored := decode(data)
		require.Equal(t, complete, stored.OmittedVms == 0)
		require.Len(t, stored.Vms, 200-int(stored.OmittedVms))
		require.Equal(t, report.Vms[7].Vm, stored.Vms[0].Vm, "the one that is still down comes first")
		require.EqualValues(t, 100_199, stored.Vms[1].GetMs())
	}
}

func TestStoredReport(t *testing.T) {
	const stored = `{"format":1,"report":{"host":"b","time":"2026-12-01T10:00:00Z","state":"PASSED","later":1,"vms":[{"vm":"db","ms":2100}]}}`
	report := decode(stored)
	require.Equal(t, v1.Drill_PASSED, report.GetState())
	require.EqualValues(t, 2100, report.Vms[0].GetMs())
	require.Nil(t, decode(strings.Replace(stored, `"format":1`, `"format":2`, 1)))
	require.Nil(t, decode(""))
}

func TestVerdict(t *testing.T) {
	for want, spoil := range map[string]func(*v1.Drill){
		"passed: the longest interruption was 2.1s, and the pool was redundant again after 1m30s.": func(*v1.Drill) {},
		"db did not return to service":           func(d *v1.Drill) { d.Vms[0].Ms = nil },
		"db should have kept running":            func(d *v1.Drill) { d.Vms[0].Rebooted = true },
		"mail should have kept running":          func(d *v1.Drill) { d.Vms[1].RanOnHost = false },
		"b did not come back":                    func(d *v1.Drill) { d.HostBackMs, d.RedundantMs = nil, nil },
		"was not redundant again within an hour": func(d *v1.Drill) { d.RedundantMs = nil },
		"No notification went out":               func(d *v1.Drill) { d.Notification = v1.Drill_NOT_SENT },
	} {
		m := &measurement{report: &v1.Drill{
			Host: "b", HostBackMs: new(uint32(60_000)), RedundantMs: new(uint32(90_000)), Notification: v1.Drill_SENT,
			Vms: []*v1.Drill_Interruption{
				{Vm: "db", Level: "ft", RanOnHost: true, Ms: new(uint32(2100))},
				{Vm: "mail", Level: "ha", RanOnHost: true, Rebooted: true, Ms: new(uint32(2000))},
			},
		}}
		spoil(m.report)
		m.conclude(nil)
		require.Contains(t, m.report.Summary, want)
		require.Equal(t, strings.HasPrefix(want, "passed"), m.report.State == v1.Drill_PASSED)
	}
}
