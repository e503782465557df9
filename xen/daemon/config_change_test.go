package daemon

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/xlcfg"
)

func TestChangedSettings(t *testing.T) {
	g, err := readNewGuest("db", started)
	require.NoError(t, err)
	g.running = startedTraits()
	g.running.Hardware.NICs[0].VLAN, g.running.Hardware.NICs[0].DefaultVLAN = "30", false
	stored, err := xlcfg.Parse(g.complete().Config)
	require.NoError(t, err)

	for edit, want := range map[string][]string{
		"# a comment\nmemory=\"1024\"":                                 nil,
		"uuid = '" + uuid + "'":                                        nil,
		"vif = [ 'vlan=30, bridge=lan,mac=" + mac + "' ]":              nil,
		"disk = [ '/dev/vg/db,raw,hda,rw', 'vdev=hdc,devtype=cdrom' ]": nil,

		"memory = 2048; cpus = '2-3'":                   {"cpus", "memory"},
		"uuid = 'ffffffff-0000-4000-8000-000000000001'": {"uuid"},
		"vif = [ 'bridge=dmz' ]":                        {"vif"},
		"vif = [ 'bridge=lan,vlan=31' ]":                {"vif"},
		"vif = [ 'bridge=lan,mac=00:16:3e:7f:7f:7f' ]":  {"vif"},
		"vif += [ 'bridge=lan' ]":                       {"vif"},
		"disk += [ '/dev/vg/data,raw,hdb,rw' ]":         {"disk"},
	} {
		given, err := xlcfg.Parse(started + edit)
		require.NoError(t, err)
		require.Equal(t, want, changedSettings(stored, given), edit)
	}
	given, err := xlcfg.Parse(started)
	require.NoError(t, err)
	delete(given, "vcpus")
	require.Equal(t, []string{"vcpus"}, changedSettings(stored, given))
}
