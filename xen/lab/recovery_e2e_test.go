package lab_test

import (
	"context"
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protojson"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/lab"
	"holdfast/xen/lab/agent"
	"holdfast/xen/lab/image"
	"holdfast/xen/qualify/workload"
)

// TestBootSiteLoss: PostgreSQL is under load when both hosts of its site lose their power. It is started from its recovery copy on
// a host that is 100 ms away, is consistent there, and has every commit from before the time that status named. When the site is
// back, a fail-back under load loses no commit.
func TestBootSiteLoss(t *testing.T) {
	s := newSites(t)
	s.protect()
	s.ok("exec", "a", "holdfast recovery add db --on c --rpo 30s --bandwidth 200Mbit --bridge site0=xenbr0 --when-ready")

	load := s.startLoad("1")
	s.awaitCompleteAfter(load.awaitCommits(50))
	s.ok("exec", "a", "holdfast recovery test db")
	s.awaitCompleteAfter(load.awaitCommits(50))
	var cut sync.WaitGroup
	for _, host := range []string{"b", "a"} {
		cut.Go(func() { _, _ = s.run("power", host, "off") })
	}
	cut.Wait()
	commits := load.stop()

	s.await("c", "holdfast status | grep 'holdfast declare-dead a, then holdfast recovery start db'")
	until := s.completeUntil()
	s.ok("exec", "c", "holdfast declare-dead a --confirm a")
	s.ok("exec", "c", "holdfast recovery start db --confirm db --when-ready")
	promised, found := 0, s.examine("1")
	for promised < len(commits) && commits[promised].Before(until) {
		promised++
	}
	t.Logf("fail-over: %d commits were acknowledged, status promised %d, the copy has %d; the promise ends %v before the last commit",
		len(commits), promised, found, commits[len(commits)-1].Sub(until).Round(time.Millisecond))
	require.GreaterOrEqual(t, promised, 100)
	require.GreaterOrEqual(t, found, promised)

	s.ok("power", "a", "on")
	s.ok("power", "b", "on")
	s.await("c", "holdfast status | grep 'holdfast fail-back db'")
	load = s.startLoad("2")
	load.awaitCommits(50)
	s.ok("exec", "c", "holdfast fail-back db --when-ready")
	commits = load.stop()
	require.Equal(t, found, s.examine("1"))
	found = s.examine("2")
	t.Logf("fail-back: %d commits were acknowledged, the database has %d", len(commits), found)
	require.GreaterOrEqual(t, found, len(commits))
	s.await("a", "xl list db && holdfast status db")
}

// sites is a lab with the hosts a and b at one site, c at another, and no witness.
type sites struct {
	twinLab
	client *lab.Client
	guest  lab.Guest
}

func newSites(t *testing.T) *sites {
	needLab(t)
	l := newTwinLab(t, "--hosts", "3", "--daemon", hostFiles(t), "--guests", "postgres")
	config, err := lab.Default("e2e")
	require.NoError(t, err)
	t.Cleanup(func() {
		for _, host := range []string{"a", "b", "c"} {
			if t.Failed() {
				_, _ = l.run("exec", host, "holdfast status; holdfast events --all; tail -n 100 /var/log/daemon.log; xl list")
			}
		}
	})
	return &sites{l, lab.NewClient(config), lab.Guest{
		Name: "db", Kind: lab.PVH, Service: lab.Postgres, Memory: lab.Memory(lab.PVH, lab.Postgres),
		Disk: "/dev/mapper/guest", Programs: "/dev/mapper/programs",
	}}
}

func (s *sites) put(host, path, text string) {
	ctx := s.Context()
	require.NoError(s, s.client.Agent(ctx, host).Push(ctx, path, 0o644, int64(len(text)), strings.NewReader(text)))
}

// protect forms the pool, and boots the guest on a and b. Its configuration names a bridge that only these two have. The lab's
// hotplug script connects it to the clients' network all the same.
func (s *sites) protect() {
	const bridge = "ip link add site0 type bridge\nip link set site0 up\n"
	volumes := fmt.Sprintf("modprobe dm-mod\ndmsetup create guest --table '0 %d linear /dev/lab/data 0'\n"+
		"dmsetup create programs --table '0 %d linear /dev/lab/data %[1]d'\ndmsetup mknodes\n", 128<<20/512, image.ServiceSize/512)
	for host, script := range map[string]string{"a": bridge + volumes, "b": bridge, "c": ""} {
		s.await(host, "grep -q "+agent.StatePlace+" /proc/mounts && grep -q waiting /var/log/daemon.log")
		s.put(host, agent.BootScript, script)
		// Three emulated hosts share the processors, and stall.
		s.ok("exec", host, "echo 'patience = 5' > /etc/holdfast/holdfast.toml && sh -e "+agent.BootScript)
	}
	// A fail-back writes all disks, and the lab's own disk with the programs is read-only.
	s.ok("exec", "a", "dd if=/dev/lab/postgres of=/dev/mapper/programs bs=4M iflag=direct oflag=direct")
	join := joinLine.FindString(s.ok("exec", "a", "holdfast init lab --no-witness --management 10.77.0.1 --a1 10.77.1.1 --a2 10.77.2.1"))
	s.ok("exec", "b", join+" --management 10.77.0.2 --a1 10.77.1.2 --a2 10.77.2.2")
	s.ok("fault", "delay mgmt a <-> c 50ms")
	s.ok("fault", "delay mgmt b <-> c 50ms")
	s.ok("exec", "c", joinLine.FindString(s.await("a", "holdfast invite host c"))+" --management 10.77.0.3")
	s.await("a", "holdfast status")
	s.put("a", s.guest.ConfigFile(), strings.Replace(s.guest.Config(), "bridge=xenbr0", "bridge=site0", 1))
	s.ok("exec", "a", "holdfast protect db ha --second b --boot --when-ready")
}

// completeUntil returns the time up to which c says that its copy is complete, by the test's clock. The conversion errs on the
// late side, so it asks more of the copy.
func (s *sites) completeUntil() time.Time {
	text := s.ok("exec", "c", "holdfast status db --json || true")
	answered := time.Now()
	var status v1.StatusResponse
	require.NoError(s, protojson.Unmarshal([]byte(text), &status))
	until := status.Vms[0].GetRecovery().GetCompleteUntil()
	require.NotNil(s, until)
	return answered.Add(until.AsTime().Sub(status.AsOf.AsTime()))
}

func (s *sites) awaitCompleteAfter(at time.Time) {
	for end := time.Now().Add(5 * time.Minute); !s.completeUntil().After(at); time.Sleep(2 * time.Second) {
		require.True(s, time.Now().Before(end), "the recovery copy does not advance")
	}
}

// examine has the server verify the checksums of all pages, and returns the value of a key.
func (s *sites) examine(key string) int {
	opened := session(s.T, s.client, workload.Postgres{}, s.guest)
	defer opened.Close()
	dial := func(ctx context.Context) (net.Conn, error) { return s.client.Dial(ctx, s.guest.Address()) }
	require.NoError(s, workload.Postgres{}.Examine(s.Context(), dial))
	text, _, err := opened.Read(s.Context(), key)
	require.NoError(s, err)
	value, err := strconv.Atoi(text)
	require.NoError(s, err)
	return value
}

// commitLoad is a client that writes 1, 2, 3 and so on to one key, until a write fails.
type commitLoad struct {
	t      *testing.T
	cancel context.CancelFunc
	done   chan struct{}

	mu      sync.Mutex
	commits []time.Time // when each was acknowledged
}

func (s *sites) startLoad(key string) *commitLoad {
	opened := session(s.T, s.client, workload.Postgres{}, s.guest)
	ctx, cancel := context.WithCancel(s.Context())
	l := &commitLoad{t: s.T, cancel: cancel, done: make(chan struct{})}
	go func() {
		defer close(l.done)
		defer opened.Close()
		for n := 1; opened.Write(ctx, key, strconv.Itoa(n)) == nil; n++ {
			l.mu.Lock()
			l.commits = append(l.commits, time.Now())
			l.mu.Unlock()
		}
	}()
	return l
}

func (l *commitLoad) count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.commits)
}

// awaitCommits waits for n more commits, and returns the time.
func (l *commitLoad) awaitCommits(n int) time.Time {
	n += l.count()
	require.Eventually(l.t, func() bool { return l.count() >= n }, 5*time.Minute, 100*time.Millisecond, "the database does not commit")
	return time.Now()
}

func (l *commitLoad) stop() []time.Time {
	l.cancel()
	<-l.done
	return l.commits
}
