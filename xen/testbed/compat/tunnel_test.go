package compat

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/base/atomicfile"
	"holdfast/xen/daemon"
	"holdfast/xen/testbed/bridged"
	"holdfast/xen/testbed/netns"
)

// tunnelFile, in the state folder of a host with real bridges, says what kind of tunnel redirects db0.
const tunnelFile = "tunnel"

// This runs after the init of probes_test.go, and only in today's members.
func init() {
	others := addFeatures
	addFeatures = func(cfg *daemon.Config, s *setup) {
		others(cfg, s)
		if host, isBridged := cfg.Hypervisor.(*bridged.Host); isBridged {
			go showTunnel(host)
		}
	}
}

func showTunnel(host *bridged.Host) {
	for range time.Tick(100 * time.Millisecond) {
		if tunnel, redirected := host.Redirection("db0"); redirected {
			kind := map[bool]string{false: "plain", true: "encrypted"}[tunnel.Peer.IsValid()]
			_ = atomicfile.Write(filepath.Join(workDir, tunnelFile), []byte(kind)) // the test notices
		}
	}
}

// The released daemon has only plain VXLAN, so a redirection through it has to use that, and no longer than necessary.
func TestRedirectionThroughAReleasedPartner(t *testing.T) {
	t.Parallel()
	released, today := releasedProgram(t), todaysProgram(t)
	if !bridged.Inside() {
		bridged.Rerun(t, "-test.run=^"+t.Name()+"$")
		return
	}
	p := newPool(t, today, released, released)
	p.found()
	p.a.protect("db0", "ha", 1)
	p.awaitRedundant(1)
	awaitTunnel := func(want string) {
		t.Helper()
		require.Eventually(t, func() bool {
			kind, _ := os.ReadFile(filepath.Join(p.a.state, tunnelFile))
			return string(kind) == want
		}, timeout, 50*time.Millisecond, "the tunnel is not %s", want)
	}
	netns.Sh(t, "ip link set to1-0 down")
	awaitTunnel("plain")
	p.b.restartAs(today)
	awaitTunnel("encrypted")
	p.b.restartAs(released)
	awaitTunnel("plain")
}
