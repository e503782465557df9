package lab_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/lab"
)

// plainSwitch moves a host's NIC to a bridge of Open vSwitch, without a VLAN.
const plainSwitch = loadSwitch + `
ip link set lan nomaster
ovs-vsctl add-br sw0 -- add-port sw0 lan
ip link set sw0 up`

// TestOutputLease: the guest of a leased primary that is cut off, or whose daemon is stopped, is silent before its successor speaks.
func TestOutputLease(t *testing.T) {
	needLab(t)
	config, err := lab.Default("e2e")
	require.NoError(t, err)
	run := tool(t)
	pool := func(t *testing.T, number int) *probePool {
		guest := lab.Guest{Name: "db", Number: number, Kind: lab.PVH, Memory: 128}
		return &probePool{T: t, lab: lab.NewClient(config), config: config, level: "ha", guest: guest, limit: 2 * time.Minute}
	}
	ok := func(args ...string) string {
		out, err := run(args...)
		require.NoError(t, err)
		return out
	}
	files := hostFilesWithOpenVSwitch(t)
	compile := exec.Command("go", "test", "-c", "-trimpath", "-ldflags=-s -w", "-o", filepath.Join(files, "plug.test"), "../network/plug")
	compile.Env = append(os.Environ(), "CGO_ENABLED=0")
	out, err := compile.CombinedOutput()
	require.NoError(t, err, string(out))
	ok("up", "--witness", "--daemon", files)

	t.Run("Kernel", func(t *testing.T) { // the kernels of most build servers lack sch_plug
		require.NotContains(t, pool(t, 0).must("a", "modprobe veth; modprobe vxlan; /plug.test -test.v -test.run TestKernel"), "SKIP")
	})
	foundPatientPool(ok)
	require.Regexp(t, "output-lease.*off", ok("exec", "a", "holdfast settings"))
	ok("exec", "a", "holdfast settings output-lease=on")
	t.Run("Bridge", func(t *testing.T) {
		p := pool(t, 0)
		p.testSuccession(p.guest.Config(), p.awaitLease)
	})
	t.Run("OpenVSwitch", func(t *testing.T) {
		p := pool(t, 1)
		p.must("a", plainSwitch)
		p.must("b", plainSwitch)
		p.testSuccession(strings.ReplaceAll(p.guest.Config(), "bridge=xenbr0,script=vif-lab", "bridge=sw0,script=vif-openvswitch"), p.awaitLease)
	})
}

// testSuccession fails a guest over twice. await returns when a host releases the guest's output in the way that is being tested.
func (p *probePool) testSuccession(config string, await func(host string)) {
	p.Cleanup(func() {
		if p.Failed() {
			p.saveLogs()
		}
	})
	p.put("a", "/etc/xen/db.cfg", config)
	p.must("a", "xl create /etc/xen/db.cfg && holdfast protect db ha --when-ready --within 10m")

	await("a")
	p.fault("isolate a keep-lan")
	p.requireSilenceBeforeSuccessor("a")
	p.fault("heal-all")

	await("b")
	p.must("b", "kill -STOP $(pidof holdfastd)")
	p.requireSilenceBeforeSuccessor("b")
	p.must("b", "kill -CONT $(pidof holdfastd)")

	await("a")
	p.must("a", "holdfast stop db --timeout 0s && holdfast forget db --confirm db")
}

// awaitLease waits until the guest's replies reach the network without passing its plug.
func (p *probePool) awaitLease(host string) {
	p.awaitRedundant(host)
	domain := strings.TrimSpace(p.must(host, "xl domid db"))
	plugged := fmt.Sprintf("cat /sys/class/net/hf%s.0/statistics/rx_packets", domain)
	p.await("replies skip the plug on "+host, func() bool {
		const requests = 40 // they take longer than one lease
		packets, frames := p.must(host, plugged), p.framesFrom(host)
		for range requests {
			p.askOnce()
		}
		return p.framesFrom(host) >= frames+requests/2 && p.must(host, plugged) == packets
	})
}

func (p *probePool) askOnce() {
	require.NoError(p, p.lab.Ask(p.Context(), lab.GuestAddress(p.guest.Number)))
	time.Sleep(50 * time.Millisecond)
}

// requireSilenceBeforeSuccessor keeps asking the guest until its successor has answered for a while.
func (p *probePool) requireSilenceBeforeSuccessor(old string) {
	successor, began := otherHost(old), time.Now()
	oldFrames, newFrames, spokeUntil := p.framesFrom(old), p.framesFrom(successor), time.Duration(0)
	for p.framesFrom(successor) < newFrames+20 {
		require.Less(p, time.Since(began), p.limit, "no successor answers")
		p.askOnce()
		if frames := p.framesFrom(old); frames != oldFrames {
			require.Equal(p, newFrames, p.framesFrom(successor), "both guests speak")
			oldFrames, spokeUntil = frames, since(began)
		}
	}
	p.must(old, "xl domid db") // so it was the kernel that silenced it
	p.Logf("the guest on %s spoke for %v after the fault, and its successor after %v", old, spokeUntil, since(began))
}
