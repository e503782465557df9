package lab_test

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"
	"github.com/stretchr/testify/require"

	"holdfast/xen/lab"
	"holdfast/xen/lab/agent"
	"holdfast/xen/lab/image"
	"holdfast/xen/lab/machine"
)

// TestRebootOfStockHosts reboots both hosts in turn with a plain reboot, under one guest at level ft and one at ha. First b goes with
// the twin, and then a, whose guests migrate. Neither leaves a domain for xendomains to wait for, and the guests keep their memory,
// their connections and their writes.
//
// If a lab named "twins" is running, the test uses it and leaves it running, so that -run can repeat single steps. HOLDFAST_DEB names a
// package that is otherwise built.
func TestRebootOfStockHosts(t *testing.T) {
	needLab(t)
	client := stockLab(t, "twins", func() []string {
		return []string{"--guest", "--package", debOf(t, "HOLDFAST_DEB", "0.2.0", todaysTree)}
	})
	pool := stockPool{t, client, lab.StockGuest("first"), "ft"}
	pool.runSteps([]stockStep{
		{"protect", stockPool.protectBoth},
		{"secondary", func(p stockPool) { p.rebootWithoutTwins("b", "a") }},
		{"primary", func(p stockPool) { p.rebootWithoutTwins("a", "b") }},
	})
}

// second returns the same pool with its other guest, which has level ha.
func (p stockPool) second() stockPool {
	p.guest, p.level = lab.StockGuest("second"), "ha"
	p.guest.Number = 1
	return p
}

// protectBoth boots the second guest on a, and protects both.
func (p stockPool) protectBoth() {
	ha := p.second()
	if _, _, code := p.try("a", "xl domid "+ha.guest.Name); code != 0 {
		require.NoError(p, lab.StartGuest(p.Context(), p.lab.Agent(p.Context(), "a"), ha.guest))
	}
	p.found("20") // while the guest boots
	p.await("the second guest has booted", func() bool { return ha.storeValue("booted") == nil })
	ha.protect()
	p.protect()
	// Frequent checkpoints would leave an emulated host little time for anything else.
	p.must("a", "holdfast set "+p.guest.Name+" latency-target=1000ms --when-ready")
}

// listDomainsUnit records the domains that xendomains finds at a shutdown. Units stop in the reverse of their order.
const listDomainsUnit = `[Unit]
After=xen.service xendomains.service holdfastd.service
Before=holdfast-shutdown.service

[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/bin/rm -f /root/domains
ExecStop=/bin/sh -c "/usr/sbin/xl list >/root/domains"
TimeoutStopSec=10min
`

// rebootWithoutTwins reboots a host while clients use both guests, which end up on the other host.
func (p stockPool) rebootWithoutTwins(host, other string) {
	ha := p.second()
	p.awaitRedundant()
	p.must(host, "printf %s '"+listDomainsUnit+"' >/run/systemd/system/list-domains.service; systemctl start list-domains")
	require.Contains(p, p.must(host, "xl list"), p.guest.Name)
	p.underLoad(false, func() {
		ha.underLoad(false, func() {
			p.rebootMachine(host)
			p.try(host, "dmesg -n 1; journalctl --no-pager --boot -1 --unit holdfast-shutdown --unit xendomains")
			domains := p.must(host, "cat /root/domains")
			require.Contains(p, domains, "Domain-0")
			require.NotContains(p, domains, p.guest.Name)
			require.NotContains(p, domains, ha.guest.Name)
		})
	})
	p.awaitRedundant()
	p.must(lab.Witness, "holdfast events --all")
	var vms []string
	for _, v := range p.status(lab.Witness).Vms {
		vms = append(vms, v.Level+" on "+v.RunsOn)
	}
	require.ElementsMatch(p, []string{"ft on " + other, "ha on " + other}, vms)
}

// TestRebootUnderPgbench reboots both hosts in turn with a plain reboot, under a guest at level ha that pgbench keeps busy. The guest
// must keep its boot ID and its connections, and have every transaction exactly once.
//
// It needs "make workload-deps". If a lab named "reboot" is running, the test uses it and leaves it running. HOLDFAST_DEB names a
// package that is otherwise built.
func TestRebootUnderPgbench(t *testing.T) {
	needLab(t)
	p := stockPool{t, stockLab(t, "reboot", func() []string { return []string{"--package", debOf(t, "HOLDFAST_DEB", "0.2.0", todaysTree)} }),
		lab.Guest{Name: "db", Kind: lab.PVH, Memory: 384, Disk: "/dev/vg0/db"}, "ha"}
	p.bootWorkloadGuest()
	db := p.postgres()
	const bootID, transactions = "SELECT pg_read_file('/proc/sys/kernel/random/boot_id')", "SELECT count(*) FROM pgbench_history"
	boot, before := db.query(bootID), db.query(transactions)
	p.protect()

	var report bytes.Buffer
	// The rate leaves an emulated host the time to copy the guest's memory.
	pgbench := db.command("pgbench", "--no-vacuum", "--skip-some-updates", "--client=4", "--rate=5", "--time=86400")
	pgbench.Stdout, pgbench.Stderr = &report, &report
	require.NoError(t, pgbench.Start())
	for range 2 {
		p.awaitProgress(db, transactions)
		vm := p.status(lab.Witness).Vms[0]
		p.reboot(vm.RunsOn)
		require.Equal(t, vm.OtherCopy, p.status(lab.Witness).Vms[0].RunsOn)
		require.Equal(t, boot, db.query(bootID))
	}
	p.awaitProgress(db, transactions)
	require.NoError(t, pgbench.Process.Signal(syscall.SIGALRM)) // as when its time is over
	require.NoError(t, pgbench.Wait(), "a client has lost its connection: %s", &report)
	t.Log(&report)

	processed := regexp.MustCompile(`transactions actually processed: (\d+)`).FindStringSubmatch(report.String())
	require.NotNil(t, processed)
	require.Equal(t, processed[1], db.query("SELECT count(*) - "+before+" FROM pgbench_history"))
	require.Equal(t, db.query("SELECT sum(delta) FROM pgbench_history"), db.query("SELECT sum(abalance) FROM pgbench_accounts"))
	require.Equal(t, "ha", p.status(lab.Witness).Vms[0].Level)
}

// bootWorkloadGuest boots Debian with PostgreSQL from an LVM volume on a, unless a kept lab has it. Both hosts get its kernel.
func (p stockPool) bootWorkloadGuest() {
	if _, _, code := p.try("a", "test -e "+p.guest.Disk); code == 0 {
		return
	}
	config, err := lab.Default("reboot")
	require.NoError(p, err)
	p.guest.Image, err = image.BuildWorkloadGuest(p.Context(), image.Options{Cache: config.Cache, Mirror: config.Mirror, Say: p.Logf})
	require.NoError(p, err)
	packer, err := zstd.NewWriter(nil)
	require.NoError(p, err)
	pipe := func(host, script string, input []byte) {
		said := &strings.Builder{}
		code, err := p.lab.Agent(p.Context(), host).Exec(p.Context(), agent.Command{
			Args: []string{"sh", "-ec", "set -o pipefail; " + script}, In: bytes.NewReader(input), Err: said,
		})
		require.NoError(p, err)
		require.Zero(p, code, "%s$ %s\n%s", host, script, said)
	}
	read := func(name string) []byte {
		data, err := os.ReadFile(filepath.Join(p.guest.Image, name))
		require.NoError(p, err)
		return data
	}
	for _, host := range []string{"a", "b"} {
		for _, name := range []string{"vmlinuz", "initrd.img"} {
			pipe(host, fmt.Sprintf("mkdir -p %s; cat >%[1]s/%s; sync", lab.ImageBootDir, name), read(name))
		}
	}
	p.must("a", fmt.Sprintf("vgcreate vg0 /dev/disk/by-id/virtio-data; lvcreate --yes --size %dm --name db vg0", image.WorkloadDiskSize>>20))
	pipe("a", "zstd -d | dd of="+p.guest.Disk+" bs=4M iflag=fullblock oflag=direct conv=fsync status=none", packer.EncodeAll(read("root.img"), nil))
	withStockScripts := strings.NewReplacer("script=block-lab,", "", "script=vif-lab,", "").Replace(p.guest.Config())
	pipe("a", fmt.Sprintf("cat >%s; sync; xl create %[1]s", p.guest.ConfigFile()), []byte(withStockScripts))
}

// await polls for as long as a stock machine may take to shut down and to boot.
func (p stockPool) await(what string, done func() bool) {
	p.Helper()
	p.Logf("%s waiting until %s", time.Now().Format(time.TimeOnly), what)
	for began := time.Now(); !done(); time.Sleep(5 * time.Second) {
		require.Less(p, time.Since(began), 2*lab.StockBootLimit, "waiting until %s", what)
	}
}

func (p stockPool) awaitProgress(db database, query string) {
	before := db.query(query)
	p.await("pgbench continues", func() bool { return db.query(query) != before })
}

// reboot reboots a host, and waits until the pool is redundant and the host has ended its maintenance.
func (p stockPool) reboot(host string) {
	p.rebootMachine(host)
	p.awaitRedundant()
	p.must(lab.Witness, "holdfast events --all")
}

// rebootMachine reboots a host, and waits until it has booted.
func (p stockPool) rebootMachine(host string) {
	emulated := func() lab.HostStatus {
		s, err := p.lab.Status(p.Context())
		require.NoError(p, err)
		return s.Hosts[lab.Number(host)]
	}
	resets := emulated().Resets
	p.must(host, "systemd-run --on-active=2 reboot") // so that the agent answers before it is stopped
	p.await(host+" has booted", func() bool { h := emulated(); return h.Resets > resets && h.Phase == machine.Up })
}

// awaitRedundant waits until the pool is redundant, and no host is in maintenance.
func (p stockPool) awaitRedundant() {
	p.await("the pool is redundant", func() bool {
		out, _, code := p.try(lab.Witness, "holdfast status")
		return code == 0 && !strings.Contains(strings.ToLower(out), "maintenance")
	})
}

// database is the guest's PostgreSQL, as the clients of this computer reach it.
type database struct {
	*testing.T
	port string
}

// postgres waits until the guest has made pgbench's tables. Its Redis starts after that.
func (p stockPool) postgres() database {
	p.await("the guest has booted", func() bool {
		ctx, cancel := context.WithTimeout(p.Context(), 20*time.Second)
		defer cancel()
		conn, err := p.lab.Dial(ctx, lab.GuestAddress(0)+":6379")
		return err == nil && conn.Close() == nil
	})
	port, err := p.lab.Forward(p.Context(), lab.GuestAddress(0)+":5432")
	require.NoError(p, err)
	return database{p.T, port}
}

func (d database) command(program string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(d.Context(), program, args...)
	cmd.Env = append(os.Environ(), "LC_ALL=C", "PGHOST=127.0.0.1", "PGPORT="+d.port, "PGUSER=postgres", "PGDATABASE=postgres",
		"PGSSLMODE=disable", "PGGSSENCMODE=disable")
	return cmd
}

func (d database) query(sql string) string {
	d.Helper()
	out, err := d.command("psql", "--no-psqlrc", "--no-align", "--tuples-only", "--command", sql).CombinedOutput()
	require.NoError(d, err, "%s: %s", sql, out)
	return strings.TrimSpace(string(out))
}
