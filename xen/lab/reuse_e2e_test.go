package lab_test

import (
	"fmt"
	"regexp"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/hypervisor/xlcfg"
	"holdfast/xen/lab"
)

// desktopGuest is the configuration of an HVM guest with PV drivers, a CD drive, and the devices of holdfast create.
func desktopGuest(name string) string {
	g := lab.Guest{Name: name, Kind: lab.HVM, Drivers: true, Memory: 192}
	return g.Config() + "nographic = 0\n" + `disk = [ "vdev=hdd,devtype=cdrom,access=ro,target=" ]` + "\n" + xlcfg.Machine{}.String()
}

// TestReusedStateEqualsQEMU saves QEMU after checkpoints that have left it out, while the guest has an open screen and gets keys, requests
// for an agent and other discs. HOLDFAST_ROUNDS is the number of states to compare. The same check must then find a planted bug.
func TestReusedStateEqualsQEMU(t *testing.T) {
	l := newTwinLab(t, "--hosts", "1", "--guests", "hvm")
	count := envInt(t, "HOLDFAST_ROUNDS", 10_000)
	l.pushTwincheck()
	l.create("h", withMonitors("h", desktopGuest("h")))
	l.boot("a", 0)
	check := func(flags string) string {
		return l.ok("exec", "a", "chmod +x /root/twincheck && /root/twincheck reuse "+flags+" $(xl domid h)")
	}
	require.Contains(t, check(fmt.Sprint("-count ", count)), fmt.Sprintf(" %d compared, 0 differences", count))
	require.Contains(t, check("-count 10000 -blind"), " compared, 1 differences")
}

// TestFailoverFromCheckpointWithoutQEMU also kills a daemon whose guest is paused while QEMU runs, as in such a checkpoint.
func TestFailoverFromCheckpointWithoutQEMU(t *testing.T) {
	// An emulated host may need longer to restart its daemon than the default allows, and the guest would then fail over too early.
	const patient, metrics = "patience = 6\n", "[metrics]\nlisten = \"127.0.0.1:9472\"\n"
	l := newTwinPoolWith(t, map[string]string{"a": patient + metrics, "b": patient, "w": patient}, "--guests", "hvm")
	l.create("h", desktopGuest("h"))
	counts := func() (all, withoutQEMU int) {
		text := l.ok("exec", "a", `exec 3<>/dev/tcp/127.0.0.1/9472; printf 'GET /metrics HTTP/1.0\r\n\r\n' >&3; exec grep vm_checkpoints_ <&3`)
		value := func(series string) int {
			match := regexp.MustCompile(`(?m)^holdfast_vm_checkpoints_` + series + ` (\d+)$`).FindStringSubmatch(text)
			require.NotNil(t, match, series)
			n, err := strconv.Atoi(match[1])
			require.NoError(t, err)
			return n
		}
		return value(`total\{.*"transparent".*\}`), value(`without_qemu_total\{.*\}`)
	}
	requireReuse := func() {
		l.await("b", "/init client 10.77.8.101:7000 3 && holdfast status h | grep 'checkpoint method: transparent'")
		allBefore, withoutBefore := counts()
		l.boot("b", 0)
		all, without := counts()
		require.Greater(t, float64(without-withoutBefore), 0.85*float64(all-allBefore))
	}
	l.failOver("h", func() {
		requireReuse()
		l.ok("exec", "a", "pid=$(cat /var/lib/holdfast/lock); kill -STOP $pid; xl pause h; kill -9 $pid")
		l.await("a", "holdfast status")
		requireReuse()
	})
	// The twin's QEMU takes part in the checkpoints for the returning host.
	l.ok("power", "a", "on")
	l.await("b", "holdfast status")
	l.boot("b", 0)
}
