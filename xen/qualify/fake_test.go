package qualify

import (
	"bufio"
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/reports"
	"holdfast/xen/qualify/service"
	"holdfast/xen/testbed/daemontest"
	"holdfast/xen/testbed/memory"
)

// world is a pool of real daemons. A probe needs Xen, so a stand-in answers for it. Each of its replies waits for one of the in-memory
// guest, and so for that guest's checkpoints and disk writes. It counts as booted again whenever a daemon boots a guest.
type world struct {
	*daemontest.Pool
	t      *testing.T
	config Config

	mu        sync.Mutex
	registers map[int]int64
	boots     int
	tokens    map[uint64]uint64 // the in-memory guest's count at each; one that resumes from an earlier count forgets the token
	// What is wrong with the guest.
	finding    string
	ungated    bool // it replies without waiting
	leaky      bool // only its echoes do not wait, as under a lease that never ends
	forgetful  bool // a boot loses its registers
	clockSpeed time.Duration
}

func writeFiles(t *testing.T, root string, files map[string]string) {
	for name, text := range files {
		require.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(root, name)), 0o755))
		require.NoError(t, os.WriteFile(filepath.Join(root, name), []byte(text), 0o644))
	}
}

func newWorld(t *testing.T) *world {
	w := &world{Pool: daemontest.Start(t), t: t, registers: map[int]int64{}, tokens: map[uint64]uint64{}, clockSpeed: 1}
	for _, m := range []*daemontest.Member{w.A, w.B} {
		m.Stop()
		m.SystemRoot = t.TempDir()
		writeFiles(t, m.SystemRoot, map[string]string{
			"proc/sys/kernel/osrelease": "6.1.0\n", "proc/cpuinfo": "processor : 0\nmodel name\t: Test CPU\n", "boot/vmlinuz-6.1.0": "kernel",
			"lib/modules/6.1.0/modules.dep": "", "lib/modules/6.1.0/modules.builtin": "a/xen-blkfront.ko\nb/xen-netfront.ko\n",
			"usr/lib/holdfast/holdfast-probe": "program", "sys/class/dmi/id/product_serial": "SECRET",
		})
		m.Host.GiveDisks(m.Disk)
		m.Host.SetTransparency(memory.Transparency{Offered: true})
		m.Host.WhileResuming(func() error {
			if twin := m.Host.Guest(w.guest()); twin != nil {
				resumed := twin.Counted()
				w.change(func() { maps.DeleteFunc(w.tokens, func(_, count uint64) bool { return count > resumed }) })
			}
			return nil
		})
		m.Hooks.Effect = func(e *model.Effect) {
			if e.Kind == model.EffectStart {
				w.change(func() {
					if w.boots++; w.forgetful {
						clear(w.registers)
					}
				})
			}
		}
		m.Start()
	}
	w.awaitRedundancy()
	w.config = Config{Pool: daemontest.Client(w.A.Socket), Say: func(text string) { t.Log(text) }, Done: func(reports.Scenario) {}, Dial: w.dial, Whole: true}
	return w
}

// guest returns the name of the probe guest, or "".
func (w *world) guest() string {
	for _, m := range []*daemontest.Member{w.A, w.B} {
		names, _ := m.Host.Domains() // a host that is off has none
		for _, name := range names {
			if strings.HasPrefix(name, "qualify-") {
				return name
			}
		}
	}
	return ""
}

func (w *world) change(do func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	do()
}

// gate waits for a reply of the in-memory guest, and returns the number of its boot.
func (w *world) gate(ctx context.Context, token uint64) (boot int, err error) {
	var ungated bool
	var count uint64
	if w.change(func() { ungated = w.ungated }); !ungated {
		count, err = w.count(ctx, token != 0)
	}
	w.change(func() { boot, w.tokens[token] = w.boots, count })
	return boot, err
}

// count asks the in-memory guest. Unlike a probe, that ignores requests while it writes to its disk, and is asked again only after a
// second. So an urgent request is made several times, and the first answer counts.
func (w *world) count(ctx context.Context, urgent bool) (count uint64, err error) {
	if !urgent {
		return w.Network.Count(ctx, w.guest())
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var first sync.Once
	var requests sync.WaitGroup
	for range 10 {
		requests.Go(func() {
			n, failure := w.Network.Count(ctx, w.guest())
			first.Do(func() { count, err = n, failure; cancel() })
		})
		if !sleep(ctx, 500*time.Microsecond) {
			break
		}
	}
	requests.Wait()
	return count, err
}

func (w *world) dial(ctx context.Context, _ string, port int) (net.Conn, error) {
	boot, err := w.gate(ctx, 0)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Err: syscall.EHOSTUNREACH}
	}
	near, far := net.Pipe()
	go func() {
		defer far.Close()
		w.serve(port, far, gated{Conn: far, w: w, boot: boot, echo: port == service.EchoPort})
	}()
	return near, nil
}

// gated is a connection that belongs to one boot.
type gated struct {
	net.Conn
	w     *world
	boot  int
	echo  bool
	token uint64 // in the next write
}

func (g gated) Write(p []byte) (int, error) {
	var leaks bool
	if g.w.change(func() { leaks = g.w.leaky && g.echo }); leaks {
		return g.Conn.Write(p)
	}
	if boot, err := g.w.gate(g.w.t.Context(), g.token); err != nil || boot != g.boot {
		return 0, syscall.ECONNRESET
	}
	return g.Conn.Write(p)
}

var epoch = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC) // of virtual time

func (w *world) serve(port int, in io.Reader, out gated) {
	switch port {
	case service.EchoPort:
		_, _ = io.Copy(out, in)
	case service.TokenPort:
		for _, err := in.Read(make([]byte, 1)); err == nil; _, err = in.Read(make([]byte, 1)) {
			out.token = rand.Uint64()
			_ = binary.Write(out, binary.BigEndian, out.token) // the next read fails too
			time.Sleep(time.Millisecond)                       // virtual time has to pass also for a guest that is ungated
		}
	case service.DownloadPort:
		for _, err := in.Read(make([]byte, 8)); err == nil; {
			_, err = out.Write(make([]byte, 1000))
		}
	default:
		for lines := bufio.NewScanner(in); lines.Scan(); {
			var reply string
			w.change(func() { reply = w.answer(port, lines.Text(), out.boot) })
			if _, err := fmt.Fprintln(out, reply); err != nil {
				return
			}
		}
	}
}

func (w *world) answer(port int, line string, boot int) string {
	if port == service.ControlPort {
		h := service.Health{Boot: fmt.Sprint(boot), Release: "6.1.0", Work: 100, Monotonic: time.Since(epoch), Realtime: time.Since(epoch) * w.clockSpeed}
		h.Tokens = slices.Collect(maps.Keys(w.tokens))
		if w.finding != "" {
			h.Failures = []string{w.finding}
		}
		text, _ := json.Marshal(h)
		return string(text)
	}
	r, _ := service.ParseRequest(line)
	switch {
	case r.Op == service.Info:
		return fmt.Sprintf("%d ok boot=%d", r.ID, boot)
	case r.Op == service.Read:
		return fmt.Sprint(r.ID, " ok ", w.registers[r.Key])
	case r.Op == service.CAS && w.registers[r.Key] != r.Old:
		return fmt.Sprint(r.ID, " refused")
	}
	w.registers[r.Key] = r.New
	return fmt.Sprint(r.ID, " ok")
}
