package lab_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/xen/lab"
	"holdfast/xen/member"
)

// daemonBase is the memory that a daemon may have besides its checkpoints: its program, its connections, and garbage.
const daemonBase = 64 << 20

// TestBootBusyGuestFailsOver: a 2 GiB guest that keeps 1.2 GiB dirty becomes redundant between two dom0s of 1 GiB, and fails over. Both daemons stay within
// their default budget. The guest checks its pages, and powers itself off if one is stale.
func TestBootBusyGuestFailsOver(t *testing.T) {
	needLab(t)
	run := tool(t)
	ok := func(args ...string) string {
		out, err := run(args...)
		require.NoError(t, err)
		return out
	}
	put := func(host, path, text string) {
		file := filepath.Join(t.TempDir(), "file")
		require.NoError(t, os.WriteFile(file, []byte(text), 0o644))
		ok("exec", host, "mkdir -p "+filepath.Dir(path))
		ok("push", host, file, path)
	}
	await := func(host, command string) (out string) {
		require.Eventually(t, func() bool {
			var err error
			out, err = run("exec", host, command)
			return err == nil
		}, 30*time.Minute, 5*time.Second, command)
		return out
	}
	number := func(t *testing.T, text, pattern string) float64 {
		match := regexp.MustCompile(pattern).FindStringSubmatch(text)
		require.NotNil(t, match, pattern)
		value, err := strconv.ParseFloat(match[1], 64)
		require.NoError(t, err)
		return value
	}
	g := lab.Guest{Name: "db", Kind: lab.PVH, Memory: 2048}
	passes := "read passes < /dev/tcp/" + lab.GuestAddress(g.Number) + "/7001 && echo $passes"
	boot := func() string {
		var client struct{ Boot string }
		require.NoError(t, json.Unmarshal([]byte(await("b", "/init client "+g.Address()+" 3")), &client))
		return client.Boot
	}

	ok("up", "--memory", "4096", "--dom0-memory", "1024", "--witness", "--daemon", hostFiles(t))
	t.Cleanup(func() {
		if t.Failed() {
			for _, host := range []string{"a", "b"} {
				_, _ = run("exec", host, "tail -n 60 /var/log/daemon.log")
			}
		}
	})
	put("a", g.ConfigFile(), strings.Replace(g.Config(), "holdfast.role=guest", "holdfast.role=guest holdfast.dirty=1200", 1))
	ok("exec", "a", "xl create "+g.ConfigFile())
	for _, host := range []string{"a", "b", "w"} {
		put(host, member.ConfigFile, "patience = 4\n[metrics]\nlisten = \"127.0.0.1:9472\"\n")
	}
	joins := joinLine.FindAllString(ok("exec", "a", "holdfast init lab --management 10.77.0.1 --a1 10.77.1.1 --a2 10.77.2.1"), -1)
	require.Len(t, joins, 2)
	ok("exec", "b", joins[0]+" --management 10.77.0.2 --a1 10.77.1.2 --a2 10.77.2.2")
	ok("exec", "w", joins[1]+" --management 10.77.0.10")
	first := boot()
	const pid = "cat " + member.StateFolder + "/lock"
	daemons := map[string]string{"a": ok("exec", "a", pid), "b": ok("exec", "b", pid)}
	withinBudget := func(host string) {
		t.Run("memory of "+host, func(t *testing.T) {
			assert.Equal(t, daemons[host], ok("exec", host, pid), "the daemon of %s was not restarted", host)
			said, err := run("exec", host, fmt.Sprintf(`grep VmHWM /proc/%s/status; exec 3<>/dev/tcp/127.0.0.1/9472; printf 'GET /metrics HTTP/1.0\r\n\r\n' >&3
			grep -E '^holdfast_(checkpoint_memory|vm_throttled|vm_checkpoint_overflows)' <&3`, daemons[host]))
			require.NoError(t, err)
			limit, peak := number(t, said, `memory_limit_bytes\S* (\S+)`), number(t, said, `memory_peak_bytes\S* (\S+)`)
			resident := number(t, said, `VmHWM:\s*(\d+)`) * 1024
			t.Logf("%s: budget %.0f MiB, at most %.0f MiB reserved, at most %.0f MiB resident", host, limit/(1<<20), peak/(1<<20), resident/(1<<20))
			assert.LessOrEqual(t, limit, float64(256<<20))
			assert.LessOrEqual(t, peak, limit)
			assert.LessOrEqual(t, resident, limit+daemonBase)
		})
	}

	began := time.Now()
	await("a", "holdfast protect db ft --no-wait")
	await("w", "holdfast status | grep -w ft")
	await("w", "holdfast status || { sleep 20; false; }") // rarely, and not on a: its one processor is busy
	t.Logf("redundant after %v", time.Since(began).Round(time.Second))
	await("b", passes) // it answers while it is throttled, though too slowly for the client
	assert.Contains(t, await("a", "grep 'copying memory' /var/log/daemon.log; holdfast status"), "throttled: ")
	assert.Contains(t, ok("exec", "a", "holdfast events"), "db is throttled")
	withinBudget("a")
	withinBudget("b")

	await("a", "holdfast status")
	ok("power", "a", "off")
	require.Equal(t, first, boot(), "the guest goes on without a boot")
	await("b", fmt.Sprintf("%s && ((passes >= %.0f + 2))", passes, number(t, await("b", passes), `(\d+)`)))
	require.Equal(t, first, boot(), "it has checked every page since, and found no stale one")
	withinBudget("b")
}
