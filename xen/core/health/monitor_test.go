package health

import (
	"encoding/json"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
)

func TestEvidenceExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := NewMonitor(2, 3)
		s := m.Sensor(Toolstack, "a request")
		require.True(t, m.Unchecked())
		s.Report()
		require.False(t, m.Unchecked())

		time.Sleep(3 * Toolstack.Row().MaxAge)
		require.Empty(t, m.Faults(), "the timeout multiplier applies")
		time.Sleep(time.Second)
		expired := Fault{Member: 2, Component: Toolstack, Uncertain: true, Cause: "a request has not completed within 30 s"}
		require.Equal(t, []Fault{expired}, m.Faults())

		s.Report(Fault{Cause: "it is not installed"})
		time.Sleep(time.Hour)
		require.Equal(t, []Fault{{Member: 2, Component: Toolstack, Cause: "it is not installed"}}, m.Faults())
		s.Report()
		require.Empty(t, m.Faults())
	})
}

func TestCoverage(t *testing.T) {
	db := Subject{Homes: model.Nodes(1, 2), Definition: 4}
	lacks := func(m *Monitor, now Subject) bool {
		type report struct {
			Coverage Coverage `json:",omitzero"`
		}
		text, err := json.Marshal(report{m.Coverage()})
		require.NoError(t, err)
		var received report
		require.NoError(t, json.Unmarshal(text, &received))
		return received.Coverage.Lacks(7, now)
	}
	m := NewMonitor(2, 1)
	m.Sensor(Toolstack, "a request").Report()
	require.False(t, lacks(m, db), "no sensor checks VM by VM")

	s := m.VMSensor(GuestNetwork, "a round")
	require.True(t, lacks(m, db))
	s.ReportOn(Coverage{7: db})
	require.False(t, lacks(m, db))
	require.True(t, lacks(m, Subject{Homes: model.Nodes(2, 3), Definition: 4}))
	require.True(t, lacks(m, Subject{Homes: db.Homes, Definition: 5}))

	m.VMSensor(GuestPort, "another check")
	require.True(t, lacks(m, db))
}

func TestAffects(t *testing.T) {
	homes := model.Nodes(1, 2)
	require.True(t, Fault{Member: 2, Component: Toolstack}.Affects(7, homes))
	require.False(t, Fault{Member: 3, Component: Toolstack}.Affects(7, homes))
	require.True(t, Fault{Member: 2, Component: GuestNetwork, VMs: []model.VMID{7}}.Affects(7, homes))
	require.False(t, Fault{Member: 2, Component: GuestNetwork, VMs: []model.VMID{8}}.Affects(7, homes))
	require.False(t, Fault{Member: 1, Peer: 2, Component: ReplicationLink}.Affects(7, homes))
	require.True(t, Fault{Member: 2, Component: "of-a-later-release"}.Affects(7, homes))
}
