package lab_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/lab"
)

// TestSharedStorageAfterWatchdogReset: a guest on shared storage restarts on b after Xen's watchdog has reset its isolated host, and has
// every acknowledged write. b exports the disk over the guests' network, which stays up, so the guest keeps writing until the reset.
func TestSharedStorageAfterWatchdogReset(t *testing.T) {
	needLab(t)
	helper := filepath.Join(t.TempDir(), "san")
	compile := exec.Command("go", "build", "-trimpath", "-ldflags=-s -w", "-o", helper, "./testdata/san")
	compile.Env = append(os.Environ(), "CGO_ENABLED=0")
	out, err := compile.CombinedOutput()
	require.NoError(t, err, string(out))

	l := newTwinLab(t, "--witness", "--daemon", hostFiles(t))
	t.Cleanup(func() {
		for _, host := range []string{"a", "b"} {
			if t.Failed() {
				_, _ = l.run("exec", host, "holdfast status; holdfast events --all; tail -n 60 /var/log/daemon.log /tmp/san.log; xl list")
			}
		}
	})
	const export, patient = "10.77.8.2:10809", "echo 'patience = 6' > /etc/holdfast/holdfast.toml; "
	guest := (&lab.Guest{}).Address()
	background := func(host, command, output string) {
		l.ok("exec", host, "chmod +x /tmp/san; setsid /tmp/san "+command+" </dev/null >"+output+" 2>>/tmp/san.log &")
	}
	attach := func(host string) {
		background(host, "attach "+export, "/dev/null")
		l.await(host, "test -b /dev/san")
	}
	refused := func(command, reason string) {
		out, err := l.run("exec", "a", command)
		require.Error(t, err)
		require.Contains(t, out, reason)
	}
	l.ok("push", "a", helper, "/tmp/san")
	l.ok("push", "b", helper, "/tmp/san")
	background("b", "serve "+export, "/tmp/writers")
	l.await("b", "ss -ltn | grep -q "+export)
	attach("a")
	l.ok("guest", "a", "db", "--on", "/dev/san")
	joins := joinLine.FindAllString(l.ok("exec", "a", patient+"holdfast init lab --management 10.77.0.1 --a1 10.77.1.1 --a2 10.77.2.1; sync"), -1)
	require.Len(t, joins, 2)
	l.ok("exec", "b", patient+joins[0]+" --management 10.77.0.2 --a1 10.77.1.2 --a2 10.77.2.2")
	l.ok("exec", "w", patient+joins[1]+" --management 10.77.0.10")
	l.await("a", "holdfast status")
	first := l.boot("b", 0)

	const protect = "holdfast protect db restart --shared --when-ready"
	refused(protect, "b cannot run db on shared storage: it cannot read a disk")
	attach("b")
	l.ok("exec", "b", "sleep 2; xenwatchdogd 600 300; sleep 2") // after the daemon has freed the timers that it tried
	refused(protect, "another program uses Xen's watchdog")
	l.ok("exec", "b", "kill -USR1 $(pidof xenwatchdogd); sleep 2") // this signal makes it free its timer
	refused(protect, "RESET THEMSELVES")
	l.ok("exec", "a", protect+" --confirm db")

	background("b", "write "+guest, "/tmp/acknowledged")
	l.ok("exec", "a", "kill -9 $(cat /var/lib/holdfast/lock); sleep 40")
	require.Equal(t, first, l.boot("b", 0), "a restart of the daemon costs the guest nothing")
	require.Zero(t, status(t, l.run).Hosts[0].Resets)

	l.ok("fault", "isolate a keep-lan")
	acknowledged, err := strconv.Atoi(l.await("b", "grep . /tmp/acknowledged"))
	require.NoError(t, err)
	require.Equal(t, 1, status(t, l.run).Hosts[0].Resets)
	console, err := os.ReadFile(filepath.Join(status(t, l.run).Run, "a-console.log"))
	require.NoError(t, err)
	require.Contains(t, string(console), "watchdog rebooting machine")
	stored := l.await("b", "/tmp/san read "+guest)
	require.Positive(t, acknowledged)
	require.Contains(t, []string{strconv.Itoa(acknowledged), strconv.Itoa(acknowledged + 1)}, stored, "the last write may have lost only its reply")
	require.NotEqual(t, first, l.boot("b", 0))
	require.Equal(t, []string{"10.77.8.1", "10.77.8.2"}, strings.Fields(l.ok("exec", "b", "cat /tmp/writers")))
	l.ok("exec", "b", "holdfast events")

	l.ok("fault", "heal-all")
	l.await("a", "holdfast events | grep 'went down while its watchdog was running'")
	l.ok("exec", "b", "holdfast stop db --timeout 1m && holdfast forget db --confirm db && sleep 40")
	require.Zero(t, status(t, l.run).Hosts[1].Resets, "the watchdog stops with the last such VM")
}
