package lab_test

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/reports/check"
	"holdfast/xen/lab"
	"holdfast/xen/lab/agent"
	"holdfast/xen/lab/image"
	"holdfast/xen/qualify/workload"
)

// The probe guest is as small as it can be, because emulated hosts copy memory slowly.
const qualify = "holdfast qualify --memory 192 --out /root/qualification "

// TestQualify runs "holdfast qualify" from the package on stock hosts with AVX.
//
// If a lab named "qualify" is running, the test uses it and leaves it running. HOLDFAST_DEB names a package that is otherwise built, and
// HOLDFAST_LAB_XEN the version of Xen.
func TestQualify(t *testing.T) {
	needLab(t)
	client := stockLab(t, "qualify", func() []string {
		return []string{"--avx", "--xen", cmp.Or(os.Getenv("HOLDFAST_LAB_XEN"), image.DefaultXen), "--package", debOf(t, "HOLDFAST_DEB", "0.2.0", todaysTree)}
	})
	run := func(name string, test func(p stockPool)) {
		t.Run(name, func(t *testing.T) {
			p := stockPool{T: t, lab: client}
			p.found("5")
			p.await("b may be reset", func() bool { _, _, code := p.try("a", "holdfast drill b --dry-run"); return code == 0 })
			test(p)
			for _, host := range []string{"a", "b"} {
				assert.Empty(t, p.must(host, "xl list | sed -n /qualify/p; find /var/lib/holdfast /run/holdfast -name '*qualify*'"), "left on %s", host)
			}
		})
	}
	run("beside a production guest", func(p stockPool) {
		require.Contains(p, p.must("a", "holdfast doctor || true"), "has not been qualified")
		p.besideProduction(func() { p.qualify("", 0, "14 of 14 scenarios passed") })
		require.Contains(p, p.must("b", "holdfast doctor || true"), "All hosts are qualified")
	})
	run("with resets", func(p stockPool) {
		p.qualify("--reset --confirm b --only '*-host-loss*'", 0, "3 of 3 scenarios passed")
	})
	for _, c := range []struct{ bug, step, cause string }{
		{"xen-loses-avx", "pvh-ft-move-cooperative", "the AVX registers of vCPU 0 were corrupted"},
		{"xen-skips-page", "pvh-ft-move-transparent", "a page of memory was left out of a checkpoint"},
		{"daemon-releases-early", "pvh-ft-failover-transparent", "output was released before its checkpoint was acknowledged"},
	} {
		run("planted "+c.bug, func(p stockPool) {
			defer p.plant("")
			p.plant(c.bug)
			p.qualify("--only "+c.step, 1, c.cause)
		})
	}
	run("planted disk that ignores flushes", func(p stockPool) {
		p.must("b", "sync")
		_, err := p.lab.Fault(p.Context(), "disk-lying-flush b db")
		require.NoError(p, err)
		cut := make(chan struct{})
		go func() { // the power command asks this test to pull the plug
			defer close(cut)
			_, _, _ = p.try("a", "until rm /run/cut 2>/dev/null; do sleep 1; done")
			_, err := p.lab.Fault(p.Context(), "power-off b lose-unsynced")
			_, healErr := p.lab.Fault(p.Context(), "heal-all")
			assert.NoError(p, cmp.Or(err, healErr, p.lab.Act(p.Context(), "b", "on")))
		}()
		p.qualify("--only pvh-ha-host-loss --confirm b --power-command 'touch /run/cut'", 1, "the disk that holds disks.folder on b ignores flushes")
		<-cut
	})
}

// qualify runs the command on a, and keeps its report below out/lab.
func (p stockPool) qualify(flags string, code int, text string) {
	p.Helper()
	out, said, got := p.try("a", qualify+flags)
	dir := filepath.Join(repository, "out", "lab", p.Name())
	require.NoError(p, os.MkdirAll(dir, 0o755))
	for _, name := range []string{"index.html", "certificate.json", "junit.xml"} {
		f, err := os.Create(filepath.Join(dir, name))
		require.NoError(p, err)
		_, err = p.lab.Agent(p.Context(), "a").Exec(p.Context(), agent.Command{Args: []string{"cat", "/root/qualification/" + name}, Out: f})
		require.NoError(p, cmp.Or(err, f.Close()))
	}
	require.Equal(p, code, got)
	require.Contains(p, out+said, text)
}

// plant restarts both hosts' daemons with a planted bug, or without.
func (p stockPool) plant(bug string) {
	const dropIn, program = "/etc/systemd/system/holdfastd.service.d/planted.conf", "/root/holdfastd-planted"
	change := "rm -f " + dropIn
	if bug != "" {
		change = fmt.Sprintf(`printf '[Service]\nEnvironment=HOLDFAST_PLANTED=%s\nExecStart=\nExecStart=%s\n' >%s`, bug, program, dropIn)
	}
	for _, host := range []string{"a", "b"} {
		if _, _, absent := p.try(host, "test -e "+program); absent != 0 {
			built := filepath.Join(p.TempDir(), "holdfastd")
			build := exec.Command("go", "build", "-trimpath", "-tags", "planted", "-ldflags", "-s -w", "-o", built, "holdfast/cmd/holdfastd")
			build.Env = append(os.Environ(), "CGO_ENABLED=0")
			out, err := build.CombinedOutput()
			require.NoError(p, err, string(out))
			p.push(host, built, program)
		}
		p.must(host, change+"; systemctl daemon-reload; systemctl restart holdfastd")
	}
	p.await("the pool is redundant", func() bool { _, _, code := p.try("a", "holdfast status"); return code == 0 })
}

func (p stockPool) push(host, from, to string) {
	f, err := os.Open(from)
	require.NoError(p, err)
	defer f.Close()
	info, err := f.Stat()
	require.NoError(p, err)
	require.NoError(p, p.lab.Agent(p.Context(), host).Push(p.Context(), to, 0o755, info.Size(), f))
}

// besideProduction has a guest at level ft serve clients on b while something happens. It must keep its domain and its connections.
func (p stockPool) besideProduction(happen func()) {
	config, err := lab.Default("qualify")
	require.NoError(p, err)
	kernel, err := image.BuildGuestKernel(p.Context(), image.Options{Cache: config.Cache, Mirror: config.Mirror, Say: p.Logf}, 12)
	require.NoError(p, err)
	dir := p.TempDir()
	require.NoError(p, kernel.Install(filepath.Join(dir, "vmlinux"), filepath.Join(dir, "guest.cpio"), filepath.Join(build(p.T), "holdfast-lab-init"), true))
	for _, host := range []string{"a", "b"} {
		for _, name := range []string{"vmlinux", "guest.cpio"} {
			p.push(host, filepath.Join(dir, name), "/boot/"+name)
		}
	}
	g := lab.Guest{Name: "db", Kind: lab.PVH, Memory: 128}
	p.must("b", fmt.Sprintf("cat >%s <<'END'\n%sEND\nxl create %[1]s", g.ConfigFile(), strings.Replace(g.Config(), "script=vif-lab,", "", 1)))
	dial := func(ctx context.Context) (net.Conn, error) { return p.lab.Dial(ctx, g.Address()) }
	began, limit := time.Now(), 5*time.Minute
	clients, err := workload.Start(p.Context(), workload.Registers{}, dial, workload.Load{
		Object: g.Name, Clients: 2, Keys: 4, Rate: 1, Seed: 1, Timeout: limit, Connect: limit, First: limit,
	})
	require.NoError(p, err)
	p.must("b", "holdfast protect db ft --when-ready")
	domain, revision := p.must("b", "xl domid db"), p.status("b").Vms[0].Revision
	protected := time.Since(began)

	happen()

	clients.Stop()
	require.NoError(p, clients.LastReads(p.Context()))
	history, stats := clients.Finish(began), clients.Stats()
	verdict, err := check.Check(history, check.Limits{})
	require.NoError(p, err)
	_, pause := check.PauseAt(history, protected, time.Duration(history.Operations[len(history.Operations)-1].CallTime))
	p.Logf("db: %d operations are %s; longest pause %v", verdict.Operations, verdict.Result, pause.Round(100*time.Millisecond))
	assert.True(p, verdict.Passed(), verdict.Message)
	assert.Len(p, stats.Boots, 1)
	assert.Zero(p, stats.Resets+stats.Timeouts)
	assert.Equal(p, domain, p.must("b", "xl domid db"))
	assert.Equal(p, revision, p.status("b").Vms[0].Revision, "the pool has decided something about it")
	p.must("b", "holdfast stop db --timeout 0s; holdfast forget db --confirm db")
}
