package isotest

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/reports/check"
	"holdfast/xen/lab/agent"
	"holdfast/xen/qualify/service"
	"holdfast/xen/qualify/workload"
)

// guest is an HVM guest of a faultSite. It serves the lab's registers, and answers a write once that is on its disk.
type guest struct {
	name, level, address string
	drivers              string // options of its kernel
}

const (
	pvDrivers = "holdfast.disk=/dev/xvda console=hvc0"
	noDrivers = "holdfast.disk=/dev/sda console=ttyS0 nopv holdfast.cache=off"

	servesFullSize = " holdfast.fullsize=1"
)

var (
	win    = guest{"win", "ha", serverNetwork + "11", noDrivers + servesFullSize}
	lin    = guest{"lin", "ha", vlanNetwork + "12", pvDrivers + servesFullSize}
	db     = guest{"db", "ft", serverNetwork + "13", noDrivers + servesFullSize}
	guests = []guest{win, lin, db}
)

// settings fit the guest to an emulated host, where each access to a device takes milliseconds. It boots its kernel directly, and has
// no screen. For the same reason it gets neither USB nor an e1000, whose driver would need minutes to read the EEPROM.
func (g guest) settings() []string {
	return []string{`kernel="/root/vmlinuz"`, `ramdisk="/root/ramdisk"`, `cmdline="` + g.kernelOptions() + `"`, `tsc_mode="native"`, `vga="none"`}
}

func (g guest) kernelOptions() string {
	return "holdfast.role=guest holdfast.ip=" + g.address + "/24 pci=noearly loglevel=4 panic=1 " + g.drivers + " " + agent.LeanKernel
}

func (g guest) createOn(t *testing.T, host *server, flags string) {
	g.createWithNIC(t, host, "rtl8139", flags)
}

func (g guest) createWithNIC(t *testing.T, host *server, model, flags string) {
	host.run(t, fmt.Sprintf(`holdfast create %s --disk 16M --memory 192M --when-ready %s
holdfast config %[1]s --pending | sed -E '/^(vga|usb)/d; s/model=e1000/model=%[4]s/' >%[1]s.cfg
echo '%[3]s' >>%[1]s.cfg
holdfast config %[1]s --from %[1]s.cfg --restart --timeout 1s --when-ready`, g.name, flags, strings.Join(g.settings(), "\n"), model))
}

func (g guest) importOn(t *testing.T, host *server) {
	settings := append(g.settings(), `vif=["mac=00:16:3e:77:00:01,model=rtl8139"]`)
	host.run(t, fmt.Sprintf(`truncate -s 16M %s.img
holdfast import %[1]s.img --name %[1]s --memory 192M --when-ready --set '%s'`, g.name, strings.Join(settings, "' --set '")))
}

func (g guest) dial(ctx context.Context) (net.Conn, error) { return g.dialPort(ctx, service.Port) }

func (g guest) dialPort(ctx context.Context, port int) (net.Conn, error) {
	// Keepalives find a guest that has rebooted, and must not end a connection that is only interrupted.
	dialer := net.Dialer{KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: 5 * time.Second, Interval: 5 * time.Second, Count: 120}}
	return dialer.DialContext(ctx, "tcp", fmt.Sprint(g.address, ":", port))
}

// write sets a register that the clients do not use.
func (g guest) write(ctx context.Context, value uint64) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	session, err := workload.Registers{}.Open(ctx, g.dial)
	if err != nil {
		return err
	}
	defer session.Close()
	return session.Write(ctx, fmt.Sprint(service.Keys-1), fmt.Sprint(value))
}

// registers returns the values of those that the clients use.
func (g guest) registers(t *testing.T) (values []string) {
	ctx, cancel := context.WithTimeout(t.Context(), reactionLimit)
	defer cancel()
	session, err := workload.Registers{}.Open(ctx, g.dial)
	require.NoError(t, err)
	defer session.Close()
	for key := range clientKeys {
		value, _, err := session.Read(ctx, fmt.Sprint(key))
		require.NoError(t, err)
		values = append(values, value)
	}
	return values
}

// clientKeys is how many registers the clients use.
const clientKeys = 4

// clients use a guest from outside the pool, and record what they see.
type clients struct {
	workload.Registers
	guest     guest
	began     time.Time
	recording *workload.Recording
	lastWrite atomic.Pointer[time.Time] // when the one that was acknowledged last had begun
}

func startClients(t *testing.T, g guest, rate float64) *clients {
	c := &clients{guest: g, began: time.Now()}
	var err error
	c.recording, err = workload.Start(t.Context(), c, g.dial, workload.Load{
		Object: g.name, Clients: 2, Keys: clientKeys, Rate: rate,
		Timeout: reactionLimit, First: reactionLimit, Connect: time.Minute, Retry: time.Second,
	})
	require.NoError(t, err)
	return c
}

// Open implements workload.Service.
func (c *clients) Open(ctx context.Context, dial workload.Dial) (workload.Session, error) {
	session, err := c.Registers.Open(ctx, dial)
	if err != nil {
		return nil, err
	}
	return timedSession{session, session.(workload.Booted), &c.lastWrite}, nil
}

type timedSession struct {
	workload.Session
	workload.Booted
	lastWrite *atomic.Pointer[time.Time]
}

func (s timedSession) Write(ctx context.Context, key, value string) error {
	began := time.Now()
	err := s.Session.Write(ctx, key, value)
	if err == nil {
		s.lastWrite.Store(&began)
	}
	return err
}

// awaitWrite waits until the guest has acknowledged a write that began after the call.
func (c *clients) awaitWrite(t *testing.T) {
	t.Helper()
	called := time.Now()
	eventually(t, c.guest.name+" serves", func() (bool, any) {
		last := c.lastWrite.Load()
		return last != nil && last.After(called), last
	})
}

// judge stops the clients, reads all registers, and checks the history. Any goroutine may call it.
func (c *clients) judge(t *testing.T, reboots int) {
	name := c.guest.name
	c.recording.Stop()
	ctx, cancel := context.WithTimeout(t.Context(), reactionLimit)
	defer cancel()
	assert.NoError(t, c.recording.LastReads(ctx), name)
	history, stats := c.recording.Finish(c.began), c.recording.Stats()

	verdict, err := check.Check(history, check.Limits{})
	assert.NoError(t, err, name)
	assert.True(t, verdict.Passed(), "%s: %s", name, verdict.Message)
	assert.Len(t, stats.Boots, 1+reboots, "boots of %s", name)
	if reboots == 0 {
		assert.Zero(t, stats.Resets+stats.Timeouts, "connections that the clients of %s have lost", name)
	}
	outage := check.Measure(history, 0).LongestGap.Length
	t.Logf("%s: %d operations, %s, longest outage %.1f s", name, verdict.Operations, verdict.Result, outage.Seconds())
}
