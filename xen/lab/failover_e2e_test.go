package lab_test

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/lab"
)

// hostFiles makes the folder with what a host gets of Holdfast, as the Makefile does.
func hostFiles(t *testing.T) string {
	dir := t.TempDir()
	for place, args := range map[string][]string{
		"usr/sbin/holdfastd": {"../../cmd/holdfastd"}, "usr/bin/holdfast": {"-tags", "nolab", "../../cmd/holdfast"},
	} {
		cmd := exec.Command("go", append([]string{"build", "-trimpath", "-ldflags=-s -w", "-o", filepath.Join(dir, place)}, args...)...)
		cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, string(out))
	}
	unit, err := os.ReadFile("../machine/package/holdfastd.service")
	require.NoError(t, err)
	place := filepath.Join(dir, "usr/lib/systemd/system")
	require.NoError(t, os.MkdirAll(place, 0o755))
	require.NoError(t, os.WriteFile(filepath.Join(place, "holdfastd.service"), unit, 0o644))
	return dir
}

var joinLine = regexp.MustCompile(`holdfast join \S+`)

// TestBootHVMFailsOver: a guest that knows nothing of Xen goes on without a boot when its host loses its power. It does so again on the way
// back.
func TestBootHVMFailsOver(t *testing.T) {
	needLab(t)
	run := tool(t)
	ok := func(args ...string) string {
		out, err := run(args...)
		require.NoError(t, err)
		return out
	}
	ok("up", "--witness", "--daemon", hostFiles(t), "--guests", "hvm")
	ok("guest", "a", "h", "--type", "hvm")
	joins := joinLine.FindAllString(ok("exec", "a", "holdfast init lab --management 10.77.0.1 --a1 10.77.1.1 --a2 10.77.2.1"), -1)
	require.Len(t, joins, 2)
	ok("exec", "b", joins[0]+" --management 10.77.0.2 --a1 10.77.1.2 --a2 10.77.2.2")
	ok("exec", "w", joins[1]+" --management 10.77.0.10")
	boot := func(host string) string {
		var client struct{ Boot string }
		require.Eventually(t, func() bool {
			out, err := run("exec", host, "/init client 10.77.8.101:7000 3")
			return err == nil && json.Unmarshal([]byte(out), &client) == nil
		}, 10*time.Minute, time.Second)
		return client.Boot
	}
	redundant := func(host string) {
		require.Eventually(t, func() bool {
			_, err := run("exec", host, "holdfast status")
			return err == nil
		}, 10*time.Minute, time.Second)
	}
	first := boot("b")
	ok("exec", "a", "holdfast protect h ft")
	redundant("a")
	ok("power", "a", "off")
	require.Equal(t, first, boot("b"), "the guest goes on")
	ok("power", "a", "on")
	redundant("b")
	ok("power", "b", "off")
	require.Equal(t, first, boot("a"), "and back")
}

// TestCheckpointsOfEachGuestType protects one guest of each type in turn, and logs what its cooperative checkpoints cost under a client's requests.
// Then the HVM guests fail over.
func TestCheckpointsOfEachGuestType(t *testing.T) {
	l := newTwinPool(t, "--guests", "hvm")
	guests := []struct {
		name  string
		flags []string
	}{{"pvh", nil}, {"hvm", []string{"--type", "hvm"}}, {"hvm-drivers", []string{"--type", "hvm", "--pv-drivers"}}}
	var boots []string
	for number, g := range guests {
		l.ok(append([]string{"guest", "a", g.name, "--guest-memory", "256", "--number", strconv.Itoa(number)}, g.flags...)...)
		boots = append(boots, l.boot("a", number))
		l.ok("exec", "a", "holdfast protect "+g.name+" ft")
		l.ok("exec", "a", "holdfast set "+g.name+" checkpoint-method=cooperative")
		l.await("a", "holdfast status")
		l.await("b", "/init client "+(&lab.Guest{Number: number}).Address()+" 8")
		l.await("a", "holdfast status "+g.name)
		if g.name == "pvh" {
			l.ok("exec", "a", "holdfast stop pvh --timeout 1m")
		}
	}
	l.await("a", "holdfast status")
	l.ok("power", "a", "off")
	for number := 1; number < len(guests); number++ {
		require.Equal(t, boots[number], l.boot("b", number), "%s goes on without a boot", guests[number].name)
	}
}
