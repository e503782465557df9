// Package ovstest runs a real Open vSwitch in a network namespace of a test. Its bridges have the userspace datapath, which needs no
// kernel module.
package ovstest

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/testbed/netns"
	"holdfast/xen/testbed/tools"
)

// Host is a namespace with a switch of its own. The environment tells programs which switch is meant, so its tests cannot be parallel.
type Host struct {
	t         *testing.T
	name, dir string
	enter     func(func())
	vswitchd  *exec.Cmd
}

// Start makes a host, which goes with the test. It skips the test if this machine lacks namespaces or Open vSwitch.
func Start(t *testing.T, name string) *Host {
	t.Helper()
	netns.Need(t)
	vsctl, err := filepath.EvalSymlinks(tools.Program(t, "ovs-vsctl"))
	require.NoError(t, err)
	t.Setenv("PATH", os.Getenv("PATH")+":"+filepath.Dir(tools.Program(t, "ovs-vswitchd")))
	h := &Host{t: t, name: name, dir: t.TempDir(), enter: netns.Host(t, name)}
	database := filepath.Join(h.dir, "conf.db")
	h.Sh("ovsdb-tool create " + database + " " + filepath.Join(filepath.Dir(vsctl), "../share/openvswitch/vswitch.ovsschema"))
	h.start("ovsdb-server", database, "--remote=punix:"+filepath.Join(h.dir, "db.sock"))
	h.Sh("ovs-vsctl --retry --timeout=60 --no-wait init")
	h.Restart()
	return h
}

func (h *Host) use() { h.t.Setenv("OVS_RUNDIR", h.dir) }

func (h *Host) start(program ...string) *exec.Cmd {
	h.use()
	cmd := exec.Command("ip", append([]string{"netns", "exec", h.name}, program...)...)
	require.NoError(h.t, cmd.Start())
	h.t.Cleanup(func() { stop(cmd) })
	return cmd
}

func stop(cmd *exec.Cmd) {
	_ = cmd.Process.Kill() // it may have been stopped before
	_ = cmd.Wait()
}

// Restart ends ovs-vswitchd, starts another one, and waits until that has configured all ports.
func (h *Host) Restart() {
	h.t.Helper()
	if h.vswitchd != nil {
		stop(h.vswitchd)
	}
	h.vswitchd = h.start("ovs-vswitchd", "--disable-system", "--pidfile")
	h.Sh("ovs-vsctl --timeout=60 set Open_vSwitch . external_ids:pid=" + strconv.Itoa(h.vswitchd.Process.Pid)) // only a change waits
}

// Sh runs shell text on the host, and returns its output without the white space around it.
func (h *Host) Sh(text string) string {
	h.t.Helper()
	h.use()
	out, err := exec.Command("ip", "netns", "exec", h.name, "sh", "-ec", text).CombinedOutput()
	require.NoError(h.t, err, "%s\n%s", text, out)
	return strings.TrimSpace(string(out))
}

// AddBridge adds a bridge.
func (h *Host) AddBridge(name string) {
	h.t.Helper()
	h.Sh("ovs-vsctl add-br " + name + " -- set Bridge " + name + " datapath_type=netdev")
}

// Do calls a function on the host, and fails the test if that fails.
func (h *Host) Do(do func() error) {
	h.t.Helper()
	h.use()
	var err error
	h.enter(func() { err = do() })
	require.NoError(h.t, err)
}
