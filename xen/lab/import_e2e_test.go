package lab_test

import (
	"context"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/hypervisor/xlcfg"
	"holdfast/xen/lab"
	"holdfast/xen/qualify/service"
	"holdfast/xen/qualify/workload"
)

// exportRegisters has xva-img write the XVA of a guest whose register 0 has the value 4711, and returns its path.
func exportRegisters(t *testing.T) string {
	if _, err := exec.LookPath("xva-img"); err != nil {
		t.Skip("xva-img is not installed: run \"make import-deps\"")
	}
	folder := t.TempDir()
	disk := filepath.Join(folder, "disk")
	require.NoError(t, os.WriteFile(disk, make([]byte, 8<<20), 0o600))
	server, err := service.New(service.Config{Disk: disk, Boot: "before"})
	require.NoError(t, err)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer listener.Close()
	go server.Serve(listener)
	s, err := workload.Registers{}.Open(t.Context(), func(context.Context) (net.Conn, error) { return net.Dial("tcp", listener.Addr().String()) })
	require.NoError(t, err)
	defer s.Close()
	require.NoError(t, s.Write(t.Context(), "0", "4711"))

	metadata, err := os.ReadFile("testdata/ova.xml")
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(folder, "ova.xml"), metadata, 0o600))
	cmd := exec.Command("sh", "-ec", "mkdir Ref:4; xva-img disk-import Ref:4 disk; xva-img package db.xva ./ova.xml ./Ref:4/; gzip db.xva")
	cmd.Dir = folder
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, string(out))
	return filepath.Join(folder, "db.xva.gz")
}

// TestBootImport: an imported guest finds its data, and has that and all acknowledged writes on the other host after a power cut.
func TestBootImport(t *testing.T) {
	needLab(t)
	xva, run := exportRegisters(t), tool(t)
	ok := func(args ...string) string {
		out, err := run(args...)
		require.NoError(t, err)
		return out
	}
	t.Cleanup(func() {
		for _, host := range []string{"a", "b"} {
			if t.Failed() {
				_, _ = run("exec", host, "holdfast events --all; tail -n 60 /var/log/daemon.log /var/log/xen/*.log")
			}
		}
	})
	ok("up", "--witness", "--daemon", hostFiles(t))
	foundPatientPool(ok)
	ok("push", "a", xva, "/tmp/db.xva.gz")

	// xl accepts what an HVM guest would get.
	ok("exec", "a", "set -e -o pipefail; holdfast import /tmp/db.xva.gz --type hvm --dry-run --when-ready | grep ' = ' > /tmp/hvm.cfg; xl -N create -q /tmp/hvm.cfg")

	// The lab's guests have their kernel in dom0, and a faster script for their disks.
	g := lab.Guest{Name: "db", Kind: lab.PVH, Memory: 128, Disk: "/replaced"}
	config, err := xlcfg.Parse(g.Config())
	require.NoError(t, err)
	command := "holdfast import - --bridge xenbr0 --when-ready --within 8m --set 'disk=[\"" + config.Text("disk") + "\"]'"
	for _, key := range []string{"kernel", "ramdisk", "cmdline", "tsc_mode"} {
		command += " --set '" + key + "=" + config.Text(key) + "'"
	}
	require.Contains(t, ok("exec", "a", "cat /tmp/db.xva.gz | "+command), "db is redundant at level ha")

	c, err := lab.Default("e2e")
	require.NoError(t, err)
	want := []string{"4711"}
	check := func() workload.Session {
		s := session(t, lab.NewClient(c), workload.Registers{}, g)
		t.Cleanup(func() { s.Close() })
		for key, value := range want {
			got, _, err := s.Read(t.Context(), strconv.Itoa(key))
			require.NoError(t, err)
			require.Equal(t, value, got, "register %d", key)
		}
		return s
	}
	s := check()
	for key := 1; key <= 20; key++ {
		want = append(want, strconv.Itoa(100+key))
		require.NoError(t, s.Write(t.Context(), strconv.Itoa(key), want[key]))
	}
	ok("fault", "power-off a lose-unsynced")
	check()
	require.Contains(t, strings.ToLower(ok("exec", "b", "xl network-list db")), g.MAC())
}
