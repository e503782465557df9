package runner

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/xen/hypervisor"
)

func TestStaleDisksAreReplacedByDevice(t *testing.T) {
	onA := StaleDisks{VM: "db", Host: 1, Devices: []string{"/dev/vg/root", "/dev/vg/data"}, Newest: "on b"}
	onB := StaleDisks{VM: "web", Host: 2, Devices: []string{"/dev/vg/data"}, Newest: "on a"}
	again := StaleDisks{VM: "renamed", Host: 1, Devices: []string{"/dev/vg/data"}, Newest: "on c"}
	require.Equal(t, []StaleDisks{onB, again}, updateStale([]StaleDisks{onA, onB}, &again, true))
	require.Equal(t, []StaleDisks{onB}, updateStale([]StaleDisks{onA, onB}, &again, false))
}

func TestStaleDiskIsKnownAfterASwapOfNames(t *testing.T) {
	folder := t.TempDir()
	sdb, sdc := folder+"/sdb", folder+"/sdc"
	db := StaleDisks{VM: "db", Host: 1, Devices: []string{sdb}, Identity: "serial X", Newest: "on b"}
	web := StaleDisks{VM: "web", Host: 1, Current: sdb, Identity: "serial Y"}
	all := updateStale([]StaleDisks{db}, &web, false)
	on := func(path, identity string) []hypervisor.Disk {
		return []hypervisor.Disk{{Devices: map[model.NodeID]string{1: path}, Identity: identity}}
	}
	require.Contains(t, DescribeStale(all, 1, "db", on(sdc, "serial X")), sdc+" was out of date")
	require.Empty(t, DescribeStale(all, 1, "web", on(sdb, "serial Y")))
}

func TestStaleDisksFitTheirDocument(t *testing.T) {
	var all []StaleDisks
	for i := range 300 {
		disks := StaleDisks{VM: "db", Host: 1, Devices: []string{fmt.Sprint("/dev/vg/", i)}, Newest: strings.Repeat("x", model.MaxDocument/100)}
		all = updateStale(all, &disks, true)
		require.Equal(t, disks, all[len(all)-1])
	}
	text, err := json.Marshal(all)
	require.NoError(t, err)
	require.LessOrEqual(t, len(text), model.MaxDocument)
}

// Other releases read and write these documents.
func TestStoredFormats(t *testing.T) {
	for want, document := range map[string]any{
		`{"vm":"db","host":1,"devices":["/dev/vg/db"],"newest":"on b"}`: StaleDisks{VM: "db", Host: 1, Devices: []string{"/dev/vg/db"}, Newest: "on b"},
		`{"Boot":"first","Resume":true,"Start":[1,65]}`:                 untilBoot{"first", true, []model.VMID{1, 65}},
	} {
		text, err := json.Marshal(document)
		require.NoError(t, err)
		require.JSONEq(t, want, string(text))
	}
}
