// Package installed gives tests machines as the installer leaves them. Each runs the real set-up service and, once that starts it, the
// real daemon, on loopback and with the guests of package memory.
//
// A host's NICs are veth devices in a network namespace of its own, so cables need root. Their subnets are in 127.0.0.0/8, where the
// daemons outside can use the same addresses. A Site owns its machines until the test ends.
package installed

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/base/password"
	"holdfast/xen/machine/setup"
	"holdfast/xen/member"
	"holdfast/xen/testbed/freeport"
	"holdfast/xen/testbed/memory"
	"holdfast/xen/testbed/netns"
)

const limit, interval = time.Minute, 50 * time.Millisecond

// Site is a management network.
type Site struct {
	t                              *testing.T
	guests                         memory.Network
	last                           netip.Addr
	pagePort, joinPort, memberPort int
}

// NewSite returns one without machines.
func NewSite(t *testing.T) *Site {
	s := &Site{t: t, last: netip.MustParseAddr("127.0.0.10")}
	for _, port := range []*int{&s.pagePort, &s.joinPort, &s.memberPort} {
		*port = int(netip.MustParseAddrPort(freeport.On(t, "127.0.0.1")).Port())
	}
	return s
}

// Machine is a host or a witness.
type Machine struct {
	Name, IP, Password string
	// Console and Sponsor are its two addresses for HTTPS.
	Console, Sponsor string
	// Folder has its system disk in "system", and its copies in "disks".
	Folder string
	Guests *memory.Host
	// DaemonFails keeps its daemon from starting.
	DaemonFails atomic.Bool

	site      *Site
	role      member.Role
	namespace string
	inside    func(func()) // nil: it has no NICs
	screen    atomic.Value

	stopService, stopDaemon func()
}

// Install returns a new machine that shows its set-up page.
func (s *Site) Install(name string, role member.Role) *Machine {
	folder, err := os.MkdirTemp("", "installed") // short enough for sockets
	require.NoError(s.t, err)
	s.last = s.last.Next()
	m := &Machine{
		Name: name, IP: s.last.String(), Password: "password of " + name, Folder: folder, Guests: s.guests.NewHost(), site: s, role: role,
		Console: fmt.Sprint(s.last, ":", s.pagePort), Sponsor: fmt.Sprint(s.last, ":", s.joinPort), stopService: func() {},
	}
	s.t.Cleanup(func() {
		m.PowerOff()
		assert.NoError(s.t, os.RemoveAll(folder))
	})
	m.Reinstall()
	return m
}

// Cable connects two hosts by NICs of the same name, and boots them again.
func (s *Site) Cable(a, b *Machine, nic string) {
	netns.Need(s.t)
	for _, m := range []*Machine{a, b} {
		m.PowerOff()
		if m.inside == nil {
			m.namespace = "hf-" + rand.Text()
			m.inside = netns.Host(s.t, m.namespace)
		}
		m.PowerOn()
	}
	netns.Sh(s.t, fmt.Sprintf("ip -n %s link add name %s type veth peer name %[2]s netns %s", a.namespace, nic, b.namespace))
}

// Path returns that of a file on its system disk. Configuration, state and sockets are all in one folder.
func (m *Machine) Path(name string) string { return filepath.Join(m.Folder, "system", name) }

// Reinstall gives the machine a new system disk, and keeps its copies.
func (m *Machine) Reinstall() {
	t := m.site.t
	m.PowerOff()
	require.NoError(t, os.RemoveAll(m.Path("")))
	if m.inside != nil {
		netns.Sh(t, "ip -n "+m.namespace+" address flush to 127.0.0.0/8")
	}
	config := member.Config{Network: member.Network{Port: m.site.memberPort}, API: member.API{Listen: m.Console}}
	require.NoError(t, config.Write(m.Path("holdfast.toml")))
	require.NoError(t, os.WriteFile(m.Path("setup-password"), []byte(password.Hash(m.Password)+"\n"), 0o600))
	m.PowerOn()
}

// PowerOn boots the machine, and waits until its screen shows an address.
func (m *Machine) PowerOn() {
	m.Guests.PowerOn()
	if _, err := os.Stat(m.Path("enabled")); err == nil {
		require.NoError(m.site.t, system{m}.StartDaemon(context.Background()))
	}
	m.stopService = background(func(ctx context.Context) {
		assert.NoError(m.site.t, setup.Run(ctx, setup.Config{
			System: system{m}, Log: m.log(), Name: m.Name, Role: m.role,
			ConfigFile: m.Path("holdfast.toml"), State: m.Path(""), Run: m.Path(""), PagePort: m.site.pagePort, JoinPort: m.site.joinPort,
			Ranges: []netip.Prefix{netip.MustParsePrefix("127.254.208.0/20")}, ProbeTime: 3 * time.Second, Interval: interval,
		}))
	})
	m.AwaitScreen("https://" + m.Console)
}

// PowerOff ends all that runs on the machine.
func (m *Machine) PowerOff() {
	m.stopService()
	m.Guests.PowerOff()
	m.endDaemon()
}

// background starts a function, and returns one that cancels it and waits for its end.
func background(run func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { run(ctx) })
	return func() {
		cancel()
		running.Wait()
	}
}

func (m *Machine) log() *slog.Logger {
	return slog.New(slog.NewTextHandler(m.site.t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn})).With("at", m.Name)
}

// AwaitScreen returns the text on the screen, once that has a part.
func (m *Machine) AwaitScreen(part string) (text string) {
	m.site.t.Helper()
	require.EventuallyWithT(m.site.t, func(t *assert.CollectT) {
		text, _ = m.screen.Load().(string)
		assert.Contains(t, text, part)
	}, limit, interval)
	return text
}

// Fingerprint reads it from the screen.
func (m *Machine) Fingerprint() string {
	_, lines, _ := strings.Cut(m.AwaitScreen("fingerprint"), "fingerprint")
	return strings.Join(strings.Fields(lines), "")
}

// Await returns the member's status, once something holds of it.
func (m *Machine) Await(holds func(*v1.StatusResponse) bool) (status *v1.StatusResponse) {
	m.site.t.Helper()
	client := api.Dial(m.Path(member.Socket))
	require.EventuallyWithT(m.site.t, func(t *assert.CollectT) {
		answer, err := client.Status(context.Background(), connect.NewRequest(&v1.StatusRequest{}))
		require.NoError(t, err)
		status = answer.Msg
		assert.True(t, holds(status), "%v", status)
	}, limit, interval)
	return status
}
