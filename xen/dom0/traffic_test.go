package dom0

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/hypervisor"
)

func TestTrafficIsAsTheGuestSeesIt(t *testing.T) {
	devices := t.TempDir()
	for name, text := range map[string]string{
		"vif7.0/statistics/tx_bytes": "0", "vif7.0/statistics/rx_bytes": "0",
		"vif7.0-emu/statistics/tx_bytes": "5000000000", "vif7.0-emu/statistics/rx_bytes": "20",
		"dmz/statistics/tx_bytes": "30", "dmz/statistics/rx_bytes": "40",
		"vif8.0/statistics/tx_bytes": "1", "vif8.0/statistics/rx_bytes": "1",
		"253:16/stat": "     9     0     2     9     9     0     4     9     0     9     9",
		"7:0/stat":    "1 1 1 1 1 1 1 1 1 1 1",
	} {
		path := filepath.Join(devices, name)
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
		require.NoError(t, os.WriteFile(path, []byte(text+"\n"), 0o600))
	}
	const vif, vbd = "/libxl/7/device/vif/", "/local/domain/0/backend/vbd/7/"
	store := nodes{
		vif + "0/bridge": "xenbr0", vif + "2/vifname": "dmz", vif + "3/vifname": "gone",
		vbd + "768/physical-device": "fd:10", vbd + "832/params": "/not/attached/yet",
		vbd + "5632/physical-device": "7:0", vbd + "5632/device-type": "cdrom",
	}
	network, err := readNetworkTraffic(store, 7, devices)
	require.NoError(t, err)
	require.Equal(t, map[string]hypervisor.Traffic{"vif7.0": {}, "vif7.0-emu": {In: 5e9, Out: 20}, "dmz": {In: 30, Out: 40}}, network)
	disks, err := readDiskTraffic(store, 7, devices)
	require.NoError(t, err)
	require.Equal(t, map[string]hypervisor.Traffic{"253:16": {In: 1024, Out: 2048}}, disks)
}
