package status

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/core/events"
	"holdfast/xen/core/metrics"
	"holdfast/xen/core/node/nodetest"
	"holdfast/xen/pool/cluster"
	"holdfast/xen/vm/checkpoint"
	"holdfast/xen/vm/guest"
)

func TestMonitorReportsAHungLoop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &Reporter{node: nodetest.Open(t)} // whose loop never runs
		for _, path := range []string{"/health", "/metrics"} {
			response := httptest.NewRecorder()
			r.Monitor().ServeHTTP(response, httptest.NewRequest(http.MethodGet, path, nil))
			require.Equal(t, http.StatusServiceUnavailable, response.Code)
			require.Contains(t, response.Body.String(), errHung.Error())
		}
	})
}

// A member exports no gauge about a VM that other members know better, or that is off: alerts would fire for nothing.
func TestGaugesOfAVM(t *testing.T) {
	const up, redundant = `holdfast_vm_up{pool="plant",vm="db",level="ft"} `, `holdfast_vm_redundant{pool="plant",vm="db",level="ft"} `
	for name, c := range map[string]struct {
		state       v1.VM_State
		quorum      bool
		unreachable []string
		want        []string
	}{
		"redundant":                  {v1.VM_REDUNDANT, true, nil, []string{redundant + "1", up + "1"}},
		"upgrading":                  {v1.VM_UPGRADING, true, nil, []string{redundant + "0", up + "1"}},
		"blocked":                    {v1.VM_STANDS_STILL, true, nil, []string{redundant + "0", up + "0"}},
		"no member hears its host":   {v1.VM_NOT_KNOWN, true, []string{"b"}, []string{redundant + "0", up + "0"}},
		"another one hears its host": {v1.VM_NOT_KNOWN, true, nil, nil},
		"off":                        {v1.VM_OFF, true, nil, nil},
		"no quorum":                  {v1.VM_REDUNDANT, false, nil, nil},
	} {
		var text strings.Builder
		s := &v1.StatusResponse{Majority: c.quorum, Vms: []*v1.VM{{Name: "db", Level: "ft", RunsOn: "b", State: c.state}}}
		(&Reporter{cfg: Config{Metrics: metrics.New("plant")}}).writeMetrics(&text, snapshot{s, c.unreachable})
		var found []string
		for line := range strings.SplitSeq(text.String(), "\n") {
			if strings.HasPrefix(line, up) || strings.HasPrefix(line, redundant) {
				found = append(found, line)
			}
		}
		require.ElementsMatch(t, c.want, found, name)
	}
}

func TestSpeedShareAndAdviceReachOtherMembers(t *testing.T) {
	const advice = "db has recently spent much time on checkpoints, and would be faster at level ha, where a host failure reboots it: " +
		"holdfast protect db ha"
	report := func(g guest.State) string {
		text, err := json.Marshal(costToWire(describeCost("db", g)))
		require.NoError(t, err)
		return string(text)
	}
	for name, c := range map[string]struct {
		report string
		share  *float64
		advice []string
	}{
		"fast":               {report(guest.State{Status: checkpoint.Status{SpeedShare: 0.9}}), new(0.9), nil},
		"slow":               {report(guest.State{Slow: true, Status: checkpoint.Status{SpeedShare: 0.25}}), new(0.25), []string{advice}},
		"not measured":       {report(guest.State{}), nil, nil},
		"an earlier release": {`{"pauseMs":41,"checkpointsPerSecond":0.6,"throttledShare":0}`, nil, nil},
	} {
		p := cluster.Progress{State: int32(v1.VM_REDUNDANT)}
		require.NoError(t, json.Unmarshal([]byte(c.report), &p.Cost))
		v := &v1.VM{Name: "db", State: v1.VM_REDUNDANT}
		mergeProgress(v, p)
		s := &v1.StatusResponse{Vms: []*v1.VM{v, {Name: "web"}}}
		addCostAdvice(s)
		require.Equal(t, c.share, v.Cost.SpeedShare, name)
		require.Equal(t, c.advice, s.Advice, name)
	}
}

func TestPrimaryExportsAMeasuredSpeedShare(t *testing.T) {
	scrape := func(by string, share *float64) string {
		var text strings.Builder
		s := &v1.StatusResponse{By: by, Vms: []*v1.VM{{Name: "db", RunsOn: "a", Cost: &v1.Cost{SpeedShare: share}}}}
		(&Reporter{cfg: Config{Metrics: metrics.New("plant")}}).writeMetrics(&text, snapshot{s, nil})
		return text.String()
	}
	require.Contains(t, scrape("a", new(0.25)), `holdfast_vm_speed_ratio{pool="plant",vm="db"} 0.25`+"\n")
	require.NotContains(t, scrape("a", nil), "holdfast_vm_speed_ratio")
	require.NotContains(t, scrape("b", new(0.25)), "holdfast_vm_speed_ratio")
}

func TestProgressOfAnotherRevisionIsIgnored(t *testing.T) {
	v := &v1.VM{Name: "db", Revision: "7", State: v1.VM_ONE_COPY}
	oneCopy, half := int32(v1.VM_ONE_COPY), new(uint32(50))
	mergeProgress(v, cluster.Progress{Revision: "6", State: oneCopy, CopiedPercent: half})
	mergeProgress(v, cluster.Progress{Revision: "7", State: int32(v1.VM_STARTING), CopiedPercent: half})
	require.Nil(t, v.CopiedPercent)
	mergeProgress(v, cluster.Progress{Revision: "7", State: oneCopy, CopiedPercent: half})
	require.Equal(t, half, v.CopiedPercent)
}

// Other releases read and write this document.
func TestStoredAlarms(t *testing.T) {
	text, err := json.Marshal(hostAlarms{events.UnmanagedDomain.Code(): {1, 2}, events.UnmanagedDevice.Code(): {3}, events.DiskChanged.Code(): {4}, events.SplitBrain.Code(): {5}, events.StaleCopy.Code(): {6}})
	require.NoError(t, err)
	require.JSONEq(t, `{"unmanaged-domain":[1,2],"unmanaged-device":[3],"disk-changed":[4],"split-brain":[5],"stale-copy":[6]}`, string(text))
}
