package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/lab/daemon"
)

func TestOptionsChooseRowsAndColumnsInTheTablesOrder(t *testing.T) {
	o, err := parseOptions([]string{"-rows", "fio,xz", "-columns", "ft,unprotected"})
	require.NoError(t, err)
	require.Equal(t, []string{"xz", "fio"}, names(o.rows))
	require.Equal(t, []string{"unprotected", "ft"}, names(o.columns))

	for args, want := range map[string]string{
		"-rows gzip":   `unknown name "gzip"; choose from xz,`,
		"-columns ha,": `unknown name ""`,
		"-time 1500ms": "whole seconds",
		"-time 2m":     "the limit is longer",
		"-rounds 0":    "at least 1",
		"xz":           `unexpected argument "xz"`,
	} {
		_, err := parseOptions(strings.Fields(args))
		require.ErrorContains(t, err, want, args)
	}
}

func TestParsersReturnARateOrAnError(t *testing.T) {
	download := func(out string) (float64, error) { return parseIperf(out, true) }
	upload := func(out string) (float64, error) { return parseIperf(out, false) }
	pgbench := func(out string) (float64, error) { return parsePgbench(strings.NewReader(out), 3) }
	const progress = "progress: 1.0 s, 0.0 tps\nprogress: 2.0 s, 3.0 tps\nprogress: 3.0 s, 40.0 tps\n"
	// Most of what was sent is still in buffers, and the receiver's clock ran for half as long.
	const transfer = `{"end": {"sum_sent": {"bytes": 9000000, "seconds": 10}, "sum_received": {"bytes": 2500000, "seconds": 5}}}`
	for _, c := range []struct {
		parse func(string) (float64, error)
		out   string
		want  float64 // 0: an error
	}{
		{parseXZ, "1500000\n1700000000.25\n1700000012.25\n", 125},
		{parseXZ, "1500000\n1700000000.25\n", 0},
		{parseFio, `{"jobs": [{"error": 0, "write": {"iops": 58.5}}]}`, 58.5},
		{parseFio, `{"jobs": [{"error": 5, "write": {"iops": 58.5}}]}`, 0},
		{parseFio, "fio: not found", 0},
		{pgbench, progress + "progress: 5.0 s, 10.0 tps, lat 400.1 ms\n", 20},
		{pgbench, progress, 0},
		{pgbench, progress + "pgbench: error: client 3 aborted\nprogress: 5.0 s, 10.0 tps\n", 0},
		{download, transfer, 4},
		{upload, transfer, 2},
		{download, `{"end": {}, "error": "the server is busy running a test"}`, 0},
	} {
		rate, err := c.parse(c.out)
		require.Equal(t, c.want == 0, err != nil, "%s: %v", c.out, err)
		require.InDelta(t, c.want, rate, 1e-9, c.out)
	}
}

func TestCheckpointsOfBothMethodsCount(t *testing.T) {
	n, err := parseCheckpoints(`# TYPE holdfast_vm_checkpoints_total counter
holdfast_vm_checkpoints_total{vm="db",method="cooperative"} 3
holdfast_vm_checkpoints_total{vm="db",method="transparent"} 40
holdfast_vm_checkpoint_attempts_total{vm="db"} 50
`)
	require.NoError(t, err)
	require.Equal(t, 43.0, n.all)
	_, err = parseCheckpoints("HTTP/1.0 404 Not Found\n")
	require.Error(t, err)
}

func TestOnlyNewCheckpointsCountAsWithoutQEMU(t *testing.T) {
	after, err := parseCheckpoints(`holdfast_vm_checkpoints_total{vm="db",method="transparent"} 140
holdfast_vm_checkpoints_without_qemu_total{vm="db"} 95
`)
	require.NoError(t, err)
	percent, err := after.percentWithoutQEMUSince(checkpointCounts{all: 40, withoutQEMU: 5})
	require.NoError(t, err)
	require.Equal(t, 90.0, percent)
	_, err = after.percentWithoutQEMUSince(after)
	require.Error(t, err)
}

func TestAReplyMustBeComplete(t *testing.T) {
	require.NoError(t, readValue(strings.NewReader("$5\r\nhello\r\n"), 5))
	require.Error(t, readValue(strings.NewReader("$5\r\nhel"), 5))
	require.ErrorContains(t, readValue(strings.NewReader("$-1\r\n"), 5), "$-1")
}

func TestAFigureNeedsARedundantGuestAtItsLevel(t *testing.T) {
	const status = `{"vms": [{"name": "db", "level": "ft", "state": "REDUNDANT", "runsOn": "a"}]}`
	require.NoError(t, checkStatus(status, "ft"))
	require.Error(t, checkStatus(status, "ha"))
	require.ErrorContains(t, checkStatus(strings.Replace(status, "REDUNDANT", "SYNCING", 1), "ft"), "syncing")
	require.ErrorContains(t, checkStatus(strings.Replace(status, `"a"`, `"b"`, 1), "ft"), "on host b")
	require.Error(t, checkStatus("", "ft"))
}

func TestTurnsAlternateUntilAShareRepeats(t *testing.T) {
	var order string
	rates := func(name string, all ...float64) func() result {
		return func() (r result) {
			order += name
			r.rate, all = all[0], all[1:]
			return r
		}
	}
	r := alternate(5, rates("u", 100, 200, 50), rates("p", 20, 100, 27))
	require.Equal(t, result{rate: 27, base: 100, share: 0.5}, r)
	require.Equal(t, "uppuup", order)

	require.True(t, alternate(2, rates("u", 100, 100), rates("p", 20, 50)).unsteady)

	unfinished := func() result { return result{err: errUnfinished} }
	require.ErrorIs(t, alternate(5, rates("u", 100), unfinished).err, errUnfinished)
	require.EqualError(t, alternate(5, unfinished, rates("p", 100)).err, "the unprotected guest: not finished")
}

func TestTableShowsSharesAndNoFigureForAnUnfinishedWorkload(t *testing.T) {
	o, err := parseOptions([]string{"-rows", "xz,redis1", "-columns", "unprotected,ha,ft", "-limit", "45s"})
	require.NoError(t, err)
	table := newTable(o)
	table.add(o.rows[0], o.columns[1], result{rate: 75, base: 150, share: 0.5, unsteady: true})
	table.add(o.rows[0], o.columns[2], result{rate: 7, err: errUnfinished})
	table.add(o.rows[1], o.columns[0], result{err: errors.New("connection refused")})
	table.add(o.rows[1], o.columns[1], result{rate: 7.891})
	got, _, _ := strings.Cut(table.String(), "\n\n")
	require.Equal(t, `| Workload                    | unprotected | ha                      | ft                   |
|-----------------------------|-------------|-------------------------|----------------------|
| xz -6, kB/s                 | 150         | 75.0 (0.50, 1 unsteady) | not finished in 45 s |
| Redis, 1 client, requests/s | failed      | 7.89                    | not measured         |`, got)
}

func TestOnlyHoldfastsLevelsShareALab(t *testing.T) {
	for args, want := range map[string]string{
		"":                                  "ha barriers ft; drbd; remus",
		"-columns unprotected,ha -rounds 2": "ha; ha",
		"-columns unprotected,drbd":         "drbd",
		"-columns unprotected":              "unprotected",
		"-columns ft,remus":                 "ft; remus",
	} {
		o, err := parseOptions(strings.Fields(args))
		require.NoError(t, err)
		var labs []string
		for _, columns := range o.labs() {
			labs = append(labs, strings.Join(names(columns), " "))
		}
		require.Equal(t, want, strings.Join(labs, "; "), args)
	}
}

func TestSharesCompareFiguresOfOneLab(t *testing.T) {
	o, err := parseOptions([]string{"-rows", "xz", "-columns", "unprotected,ha", "-rounds", "4"})
	require.NoError(t, err)
	table := newTable(o)
	for _, rates := range [][2]float64{{100, 90}, {200, 100}, {50, 40}} {
		table.add(o.rows[0], o.columns[1], result{rate: rates[1], base: rates[0], share: rates[1] / rates[0]})
	}
	require.Equal(t, "100", table.cell("xz", unprotected))
	require.Equal(t, "90.0 (0.80, 0.50 to 0.90)", table.cell("xz", "ha"))

	table.add(o.rows[0], o.columns[1], result{rate: 90})
	require.Equal(t, "90.0 (0.80, 0.50 to 0.90)", table.cell("xz", "ha"), "a lab without an unprotected figure gives no share")

	table.add(o.rows[0], o.columns[1], result{base: 100})
	require.Equal(t, "90.0 (0.65, 0.00 to 0.90)", table.cell("xz", "ha"), "a share of 0 counts")

	table.add(o.rows[0], o.columns[1], result{err: errUnfinished})
	require.Equal(t, "not finished in 120 s", table.cell("xz", "ha"))
}

func TestUsageIsTheDifferenceOfTwoSamples(t *testing.T) {
	before := parseUsage(`Name        ID   Mem VCPUs	State	Time(s)
Domain-0     0  1024     2     r-----      20.0
db           1   512     1     -b----      50.0
cpu  100 0 200 900 0 0 50 10 0 0
cpu0 100 0 200 900 0 0 50 10 0 0
7 (kworker/0:1-events) I 2 0 0 0 -1 0 0 0 0 0 0 10 0 0 20
90 (holdfastd) S 1 90 90 0 -1 0 0 0 0 0 100 50 0 0 20
`)
	after := parseUsage(`Name        ID   Mem VCPUs	State	Time(s)
Domain-0     0  1024     2     r-----      26.0
db           1   512     1     --p---      57.5
cpu  300 0 500 900 0 0 150 10 0 0
7 (kworker/0:1-events) I 2 0 0 0 -1 0 0 0 0 0 0 30 0 0 20
8 (kworker/1:0) I 2 0 0 0 -1 0 0 0 0 0 0 20 0 0 20
90 (holdfastd) S 1 90 90 0 -1 0 0 0 0 0 300 250 0 0 20
91 (odd) name) S 1 90 90 0 -1 0 0 0 0 0 20 0 0 0 20
`)
	require.Equal(t, "domains: db 75, Domain-0 60; dom0: system 30, user 20, softirq 10; processes: holdfastd 40, kworker 4, odd) name 2",
		after.since(before, 10*time.Second))
}

func TestHostFilesKeepTheLinksOnChaCha20(t *testing.T) {
	holdfast, system, dir := t.TempDir(), t.TempDir(), t.TempDir()
	require.ErrorContains(t, writeHostFiles(dir, holdfast, system), "make build")

	unit, err := os.ReadFile("../../machine/package/holdfastd.service")
	require.NoError(t, err)
	for name, content := range map[string][]byte{
		filepath.Join(holdfast, "usr/lib/systemd/system/holdfastd.service"): unit,
		filepath.Join(holdfast, programs[0]):                                nil,
		filepath.Join(holdfast, programs[1]):                                nil,
		filepath.Join(system, "vmlinuz"):                                    nil,
		filepath.Join(system, "initrd.img"):                                 nil,
	} {
		require.NoError(t, os.MkdirAll(filepath.Dir(name), 0o755))
		require.NoError(t, os.WriteFile(name, content, 0o755))
	}
	require.NoError(t, writeHostFiles(dir, holdfast, system))
	d, err := daemon.Read(dir)
	require.NoError(t, err)
	require.Contains(t, d.Env, "GODEBUG=cpu.pclmulqdq=off")
}
