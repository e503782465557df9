package daemon_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/disk/layout"
	"holdfast/xen/hypervisor"
	"holdfast/xen/testbed/daemontest"
)

// TestUnfitDisks: a disk that the pool cannot keep is refused before anything happens, and the answer says which one and why.
func TestUnfitDisks(t *testing.T) { daemontest.Virtual(t, testUnfitDisks) }

func testUnfitDisks(t *testing.T) {
	p := daemontest.Start(t)
	p.A.ProtectDisk("db", "ha", 1<<20)
	folder := t.TempDir()
	file := func(name string, size int64) string {
		path := filepath.Join(folder, name)
		require.NoError(t, os.WriteFile(path, nil, 0o600))
		require.NoError(t, os.Truncate(path, size))
		return path
	}
	good, link := file("good", 1<<20), filepath.Join(folder, "link")
	require.NoError(t, os.Symlink(p.A.Image("db"), link))
	for disks, want := range map[string]string{
		"'" + good + ",raw,xvda,rw', '" + file("odd", 1000) + ",raw,xvdb,rw'": "Disk xvdb of web: " + folder + "/odd has 1000 bytes",
		"'" + file("empty", 0) + ",raw,xvda,rw'":                              "empty has 0 bytes",
		"'" + folder + "/gone,raw,xvda,rw'":                                   "no such file",
		"'" + good + ",raw,xvda,rw', '" + link + ",raw,xvdb,rw'":              "db has its disk on " + link,
		"'" + good + ",raw,xvda,rw', '" + good + ",raw,xvdb,rw'":              "another disk of the VM is also on",
		"'" + good + ",raw,xvda,rw', '" + file("b", 512) + ",raw,xvda,rw'":    "the same name",
		"'" + good + ",qcow2,xvda,rw'":                                        "qemu-img convert",
		"'" + good + ",raw'":                                                  "vdev=xvda",
		"'" + good + ",raw,xvda,rw,backend=storage'":                          "backend=storage",
	} {
		answer, err := daemontest.Client(p.A.Socket).Do(t.Context(), connect.NewRequest(&v1.DoRequest{Order: &v1.DoRequest_Protect{
			Protect: &v1.Protect{Vm: "web", Level: "ha", Config: "name = 'web'\ndisk = [ " + disks + " ]", Boot: true},
		}}))
		require.NoError(t, err)
		require.Equal(t, v1.DoResponse_REFUSED, answer.Msg.State, disks)
		require.Contains(t, answer.Msg.Text, want)
	}
}

// TestDefinitionOfOneDisk: what the pool's log has of a guest from the time when it could have one disk means the same disk now.
func TestDefinitionOfOneDisk(t *testing.T) {
	const stored = `{"name":"db","config":"","disk":{"size":1049088,"extent":65536,"devices":{"1":"/dev/vg/db"}}}`
	var d hypervisor.Definition
	require.NoError(t, json.Unmarshal([]byte(stored), &d))
	require.Equal(t, []hypervisor.Disk{{Size: 1049088, Devices: map[model.NodeID]string{1: "/dev/vg/db"}}}, d.Disks.All())
	require.Equal(t, layout.Layout{Extent: 65536, Sizes: []int64{1049088}}, d.Disks.Layout())
}
