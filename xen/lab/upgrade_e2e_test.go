package lab_test

import (
	"archive/tar"
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"holdfast/reports/check"
	"holdfast/xen/api"
	"holdfast/xen/api/bundle"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/api/holdfast/v1/holdfastv1connect"
	"holdfast/xen/lab"
	"holdfast/xen/lab/agent"
	"holdfast/xen/lab/poolsetup"
	"holdfast/xen/qualify/workload"
)

// TestUpgradeOnStockHosts takes a pool of the released version to today's, under load, and then uses the operators' tools on it.
//
// If a lab named "upgrade" is running, the test uses it and leaves it running, so that -run can repeat single steps. These variables name
// packages that are otherwise built: HOLDFAST_RELEASED_DEB, HOLDFAST_DEB, and HOLDFAST_NEXT_DEB for today's code under a later version.
// HOLDFAST_LAB_LEVEL=ha spares a busy computer the copies of the guest's memory.
func TestUpgradeOnStockHosts(t *testing.T) {
	needLab(t)
	client := stockLab(t, "upgrade", func() []string {
		return []string{"--guest", "--package", debOf(t, "HOLDFAST_RELEASED_DEB", "0.1.0", releasedTree)}
	})
	pool := stockPool{t, client, lab.StockGuest("first"), cmp.Or(os.Getenv("HOLDFAST_LAB_LEVEL"), "ft")}
	pool.runSteps([]stockStep{
		{"protect", stockPool.protect}, {"from-release", stockPool.upgradeFromRelease}, {"by-order", stockPool.upgradeByOrder},
		{"doctor", stockPool.diagnose}, {"console", stockPool.browse}, {"drill", stockPool.drill},
	})
}

type stockStep struct {
	name string
	run  func(stockPool)
}

// runSteps runs each step as a subtest, until one fails.
func (p stockPool) runSteps(steps []stockStep) {
	for _, step := range steps {
		if !p.Run(step.name, func(t *testing.T) { step.run(stockPool{t, p.lab, p.guest, p.level}) }) {
			return
		}
	}
}

// stockLab returns the lab of a name. If none is running, it starts stock hosts and a witness, with more flags of "lab up".
func stockLab(t *testing.T, name string, flags func() []string) *lab.Client {
	config, err := lab.Default(name)
	require.NoError(t, err)
	client := lab.NewClient(config)
	if _, err := client.Status(t.Context()); err == nil {
		return client
	}
	up := append([]string{"lab", "--lab", name, "up", "--stock", "--witness"}, flags()...)
	program := filepath.Join(build(t), "holdfast")
	t.Cleanup(func() { _, _ = client.Down(context.Background()) })
	command, progress := exec.Command(program, up...), t.Output()
	command.Stdout, command.Stderr = progress, progress
	require.NoError(t, command.Run())
	return client
}

const repository = "../.."

func todaysTree(*testing.T) string { return repository }

// releasedTree returns a folder with the commit that the developers' guide names.
func releasedTree(t *testing.T) string {
	guide, err := os.ReadFile(filepath.Join(repository, "docs/dev/README.md"))
	require.NoError(t, err)
	found := regexp.MustCompile("(?m)^Released commit: `([0-9a-f]+)`").FindSubmatch(guide)
	require.NotNil(t, found, "docs/dev/README.md names no released commit")
	tree := t.TempDir()
	out, err := exec.Command("sh", "-ec", `git -C "$0" archive "$1" | tar -x -C "$2"`, repository, string(found[1]), tree).CombinedOutput()
	require.NoError(t, err, string(out))
	return tree
}

// debOf returns the package that a variable names, or builds one.
func debOf(t *testing.T, variable, version string, source func(*testing.T) string) string {
	path := os.Getenv(variable)
	if path == "" {
		tree := source(t)
		out, err := exec.Command("make", "-C", tree, "package", "VERSION="+version, "PACKAGES=holdfast", "FORMATS=deb").CombinedOutput()
		require.NoError(t, err, string(out))
		path = filepath.Join(tree, "out", "holdfast_"+version+"_amd64.deb")
	}
	path, err := filepath.Abs(path)
	require.NoError(t, err)
	return path
}

// stockPool is the lab with the hosts a and b, the witness w and one guest.
type stockPool struct {
	*testing.T
	lab   *lab.Client
	guest lab.Guest
	level string
}

var stockMembers = []string{"a", "b", lab.Witness}

// try runs a script on a machine, and returns what it printed and its exit code.
func (p stockPool) try(machine, script string) (stdout, stderr string, code int) {
	p.Helper()
	var out, errs bytes.Buffer
	began := time.Now()
	p.Logf("%s %s$ %s", began.Format(time.TimeOnly), machine, script)
	progress := io.MultiWriter(&errs, p.Output())
	code, err := p.lab.Agent(p.Context(), machine).Exec(p.Context(), agent.Command{Args: []string{"sh", "-ec", script}, Out: &out, Err: progress})
	require.NoError(p, err, script)
	shown := out.String()
	if strings.Contains(script, "--json") {
		shown = ""
	}
	p.Logf("%s(exit %d after %v)", shown, code, time.Since(began).Round(time.Second))
	return out.String(), errs.String(), code
}

func (p stockPool) must(machine, script string) string {
	p.Helper()
	out, _, code := p.try(machine, script)
	require.Zero(p, code, script)
	return out
}

// read decodes the JSON that a command prints, whatever its exit code.
func (p stockPool) read(machine, command string, into proto.Message) {
	p.Helper()
	out, _, _ := p.try(machine, command+" --json")
	require.NoError(p, protojson.Unmarshal([]byte(out), into))
}

func (p stockPool) status(machine string) *v1.StatusResponse {
	s := &v1.StatusResponse{}
	p.read(machine, "holdfast status", s)
	return s
}

// found founds the pool, unless there is one.
func (p stockPool) found(patience string) {
	if _, _, code := p.try("a", "test -e /var/lib/holdfast/identity.json"); code != 0 {
		const disks = "/var/lib/holdfast/disks"
		p.must("b", "mke2fs -q -t ext4 -L copies /dev/disk/by-id/virtio-data; mkdir -p "+disks+
			"; echo 'LABEL=copies "+disks+" ext4 defaults 0 2' >>/etc/fstab; mount "+disks)
		for _, m := range stockMembers {
			p.must(m, `printf 'patience = `+patience+`\n[disks]\nfolder = "`+disks+`"\ntimeout-seconds = 120\n' >/etc/holdfast/holdfast.toml`)
			p.must(m, `printf '[Service]\nWatchdogSec=10min\nTimeoutStartSec=10min\n' >/etc/systemd/system/holdfastd.service.d/slow.conf`)
			p.must(m, "systemctl daemon-reload; dmesg -n 1; sync") // the serial console takes most of a host's time when it is used
		}
		joins := poolsetup.JoinCommands(p.must("a", "holdfast init plant"+poolsetup.AddressFlags("a")))
		require.Len(p, joins, 2)
		p.must("b", joins[0]+poolsetup.AddressFlags("b"))
		p.must(lab.Witness, joins[1]+poolsetup.AddressFlags(lab.Witness))
	}
}

// protect gives the pool long timeouts, because emulated hosts take many seconds to start a daemon.
func (p stockPool) protect() {
	p.found("20")
	p.must("a", "holdfast protect "+p.guest.Name+" "+p.level+" --when-ready")
	p.awaitRedundant()
}

// underLoad has clients write and read while something happens. There must be an order in which all their answers are right. Unless
// the guest boots, they must also keep their connections, and the guest its memory.
func (p stockPool) underLoad(boots bool, happen func()) {
	p.Helper()
	dial := func(ctx context.Context) (net.Conn, error) { return p.lab.Dial(ctx, p.guest.Address()) }
	began := time.Now()
	clients, err := workload.Start(p.Context(), workload.Redis{}, dial, workload.Load{
		Object: p.guest.Name, Clients: 2, Keys: 8, Rate: 2, Seed: 1,
		Timeout: 3 * time.Minute, Connect: 3 * time.Minute, Retry: 3 * time.Second, First: 10 * time.Minute,
	})
	require.NoError(p, err)
	happen()
	clients.Stop()
	ctx, cancel := context.WithTimeout(p.Context(), 10*time.Minute)
	defer cancel()
	require.NoError(p, clients.LastReads(ctx))
	history, stats := clients.Finish(began), clients.Stats()
	verdict, err := check.Check(history, check.Limits{Time: time.Minute})
	require.NoError(p, err)
	_, pause := check.PauseAt(history, 0, time.Since(began))
	p.Logf("%d operations are %s; longest pause %v; %d connections broke; starts of Redis: %d",
		verdict.Operations, verdict.Result, pause.Round(100*time.Millisecond), stats.Resets+stats.Timeouts, len(stats.Boots))
	require.True(p, verdict.Passed(), verdict.Message)
	if boots {
		require.Len(p, stats.Boots, 2)
		return
	}
	require.Len(p, stats.Boots, 1, "the guest was booted")
	require.Zero(p, stats.Resets+stats.Timeouts)
}

func (p stockPool) install(machine string, deb []byte) error {
	ctx, said := p.Context(), &strings.Builder{}
	if err := p.lab.Agent(ctx, machine).Push(ctx, "/root/new.deb", 0o644, int64(len(deb)), bytes.NewReader(deb)); err != nil {
		return err
	}
	code, err := p.lab.Agent(ctx, machine).Exec(ctx, agent.Command{Args: []string{"sh", "-ec", "dpkg --install /root/new.deb; sync"}, Err: said})
	if err == nil && code != 0 {
		err = fmt.Errorf("dpkg failed: %s", said)
	}
	return err
}

// upgradeTo installs a package everywhere under load, and restarts the daemons. The guest must stay in its domain.
func (p stockPool) upgradeTo(deb string) {
	version, err := exec.Command("dpkg-deb", "--field", deb, "Version").Output()
	require.NoError(p, err)
	data, err := os.ReadFile(deb)
	require.NoError(p, err)
	host := p.status("a").Vms[0].RunsOn
	domain := p.must(host, "xl domid "+p.guest.Name)
	// Frequent checkpoints would leave an emulated host little time to install a package.
	p.must(host, "holdfast set "+p.guest.Name+" latency-target=1000ms --when-ready")
	p.underLoad(false, func() {
		p.Logf("installing %s on all members", deb)
		var installs sync.WaitGroup
		for _, m := range stockMembers {
			installs.Go(func() { assert.NoError(p, p.install(m, data), m) })
		}
		installs.Wait()
		require.False(p, p.Failed())
		p.must("b", "holdfast upgrade")
	})
	p.awaitRedundant()
	// This also refreshes the versions in the witness's status, which may be half a minute old.
	require.Contains(p, p.must(lab.Witness, "holdfast upgrade --dry-run"), "No daemon has to be restarted.")
	s := p.status(lab.Witness)
	require.Empty(p, api.Shortfall(s))
	for _, m := range s.Members {
		require.Equal(p, strings.TrimSpace(string(version)), m.Version, m.Name)
	}
	require.Equal(p, host, s.Vms[0].RunsOn)
	require.Equal(p, p.level, s.Vms[0].Level)
	require.Equal(p, domain, p.must(host, "xl domid "+p.guest.Name))
}

// upgradeFromRelease has released daemons restart as today's. That takes one command, whose own daemon restarts too.
func (p stockPool) upgradeFromRelease() {
	p.upgradeTo(debOf(p.T, "HOLDFAST_DEB", "0.2.0", todaysTree))
}

// upgradeByOrder is the next upgrade, in which today's daemons take the orders to restart.
func (p stockPool) upgradeByOrder() {
	p.upgradeTo(debOf(p.T, "HOLDFAST_NEXT_DEB", "0.2.1", todaysTree))
}

func (p stockPool) diagnose() {
	for _, m := range []string{"a", lab.Witness} {
		out, _, code := p.try(m, "holdfast doctor")
		require.Contains(p, []int{0, 1}, code)
		require.Contains(p, out, "mail", "nobody is notified in this pool")
	}
	p.must("a", "rm -f /root/support.tar.gz; holdfast support /root/support.tar.gz")
	var packed, identity bytes.Buffer
	for path, to := range map[string]io.Writer{"/root/support.tar.gz": &packed, "/var/lib/holdfast/identity.json": &identity} {
		_, err := p.lab.Agent(p.Context(), "a").Exec(p.Context(), agent.Command{Args: []string{"cat", path}, Out: to})
		require.NoError(p, err)
	}
	key := regexp.MustCompile(`(?i)"key": ?"([^"]+)"`).FindSubmatch(identity.Bytes())
	require.NotNil(p, key)
	plain, err := gzip.NewReader(&packed)
	require.NoError(p, err)
	var listing []string
	for files := tar.NewReader(plain); ; {
		header, err := files.Next()
		if err == io.EOF {
			break
		}
		require.NoError(p, err)
		text, err := io.ReadAll(files)
		require.NoError(p, err)
		assert.False(p, bytes.Contains(text, key[1]), "%s has a's private key", header.Name)
		listing = append(listing, header.Name)
	}
	p.Log(listing)
	for _, m := range stockMembers {
		require.Contains(p, strings.Join(listing, " "), "/"+bundle.Folder(m)+"/")
	}
}

// dialFrom returns connections that begin on a machine, because only machines are on the management network.
func (p stockPool) dialFrom(machine string) func(context.Context, string, string) (net.Conn, error) {
	return func(_ context.Context, _, address string) (net.Conn, error) {
		near, far := net.Pipe()
		script := "exec 3<>/dev/tcp/" + strings.Replace(address, ":", "/", 1) + "; cat <&3 & cat >&3; kill $!"
		go func() {
			defer far.Close()
			_, _ = p.lab.Agent(p.Context(), machine).Exec(p.Context(), agent.Command{Args: []string{"bash", "-ec", script}, In: far, Out: far})
		}()
		return near, nil
	}
}

// browse logs in to the consoles of a host and of the witness, each from the other, and trusts only the pool's CA.
func (p stockPool) browse() {
	p.must(lab.Witness, "holdfast settings remote.enabled=on --within 2m")
	for m, from := range map[string]string{"b": lab.Witness, lab.Witness: "b"} {
		link := &v1.CreateLinkResponse{}
		p.read(m, "holdfast console", link)
		address, secret, found := strings.Cut(link.Url, "/#login=")
		require.True(p, found, "the link has no secret")
		authorities := x509.NewCertPool()
		require.True(p, authorities.AppendCertsFromPEM([]byte(link.CaPem)))
		jar, err := cookiejar.New(nil)
		require.NoError(p, err)
		browser := &http.Client{Jar: jar, Timeout: 2 * time.Minute, Transport: &http.Transport{
			DialContext: p.dialFrom(from), TLSClientConfig: &tls.Config{RootCAs: authorities},
		}}
		defer browser.CloseIdleConnections()

		page, err := browser.Get(address + "/")
		require.NoError(p, err)
		html, err := io.ReadAll(page.Body)
		require.NoError(p, err)
		require.NoError(p, page.Body.Close())
		require.Equal(p, http.StatusOK, page.StatusCode)
		require.Contains(p, string(html), "Holdfast")

		watch := holdfastv1connect.NewWatchClient(browser, address, connect.WithProtoJSON())
		access := holdfastv1connect.NewAccessClient(browser, address, connect.WithProtoJSON())
		_, err = watch.Poll(p.Context(), connect.NewRequest(&v1.PollRequest{}))
		require.Equal(p, connect.CodeUnauthenticated, connect.CodeOf(err))
		session, err := access.LogIn(p.Context(), connect.NewRequest(&v1.LogInRequest{Secret: secret}))
		require.NoError(p, err)
		live, err := watch.Poll(p.Context(), connect.NewRequest(&v1.PollRequest{}))
		require.NoError(p, err)
		s := live.Msg.Snapshot.Status
		require.Equal(p, m, s.By)
		require.Equal(p, p.guest.Name, s.Vms[0].Name)
		_, err = access.LogIn(p.Context(), connect.NewRequest(&v1.LogInRequest{Secret: secret}))
		require.Error(p, err, "a link works once")
		where, _ := url.Parse(address)
		p.Logf("%s at %s: a page of %d bytes, logged in as %s (%s): %s", m, where.Host, len(html), session.Msg.User, session.Msg.Role, s.Summary)
	}
}

func (p stockPool) drill() {
	vm := p.status(lab.Witness).Vms[0]
	resets := func() int {
		s, err := p.lab.Status(p.Context())
		require.NoError(p, err)
		return s.Hosts[lab.Number(vm.RunsOn)].Resets
	}
	before := resets()
	p.underLoad(vm.Level != "ft", func() { p.must(lab.Witness, "holdfast drill "+vm.RunsOn+" --confirm "+vm.RunsOn) })
	require.Equal(p, before+1, resets(), "as the emulator counts them")
	s := p.status(vm.RunsOn)
	require.Equal(p, vm.OtherCopy, s.Vms[0].RunsOn)
	require.Equal(p, v1.Drill_PASSED, s.LastDrill.GetState())
	p.must(vm.RunsOn, "holdfast status")
}
