package ftbench

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/hypervisor/state"
)

// row is one case of the benchmark.
type row struct {
	Name    string
	Guests  int
	Pages   int  // of each guest; all of them change in each epoch
	Changed int  // bytes in each page
	Idle    bool // nothing changes, and there is no client
	// Devices are those of a real QEMU that belongs to the row's only guest; empty: it has none.
	Devices string
	// Delay is that of each link, in each direction.
	Delay time.Duration
	// Clients of each guest, if more than one, wait for up to Think before each request. Epochs overlap only if output comes while a
	// checkpoint travels, and clients that never wait all send right after a release.
	Clients int
	Think   time.Duration
	// Patience is the argument of daemon.Config.BePatient, and Lossy breaks the twin. Only tests set them.
	Patience int
	Lossy    bool
}

// sizes are the numbers of dirty pages in an epoch.
var sizes = []int{500, 5_000, 50_000, 250_000}

func allRows() (rows []row) {
	const light = 64
	for _, pages := range sizes {
		rows = append(rows, row{Name: fmt.Sprint("whole-", pages), Guests: 1, Pages: pages, Changed: state.PageBytes})
	}
	for _, pages := range sizes {
		rows = append(rows, row{Name: fmt.Sprint("light-", pages), Guests: 1, Pages: pages, Changed: light})
	}
	return append(rows,
		row{Name: "qemu-pv", Guests: 1, Pages: 500, Changed: light, Devices: devicesWithDrivers},
		row{Name: "qemu-emulated", Guests: 1, Pages: 500, Changed: light, Devices: devicesEmulated},
		row{Name: "ten-guests", Guests: 10, Pages: 500, Changed: light},
		row{Name: "delay-1ms", Guests: 1, Pages: 500, Changed: light, Delay: time.Millisecond, Clients: 8, Think: 20 * time.Millisecond})
}

// idleRow needs a long time and almost no CPU, so it is measured while the other rows run.
var idleRow = row{Name: "idle", Guests: 1, Pages: 500, Changed: 64, Idle: true}

const (
	// idleWarmUp covers the three epochs of a second after which a guest counts as idle.
	idleWarmUp = 4 * time.Second
	// idleLeast covers three checkpoints of an idle guest.
	idleLeast = 30 * time.Second
)

// budget returns each host's checkpoint memory in bytes. Half of it is shared among the VMs, a share has to hold a checkpoint's pages,
// their encoding and the delta cache, and epochs are cut short at half of what fits.
func (r row) budget() int64 {
	return max(256<<20, 12*int64(r.Guests)*int64(r.Pages)*state.PageBytes)
}

// result is what a row measured.
type result struct {
	row
	samples
	elapsed   time.Duration
	cpu       time.Duration // of both hosts
	wireBytes uint64        // that the secondary received
	peakBytes [2]int64      // of the primary and the secondary
}

// run measures a row in a new pool, for at least the given time. It returns an error if a twin differs from its guest.
func run(t testing.TB, r row, least time.Duration) (result, error) {
	return start(t, r, least/4).finish(t, least)
}

// measurement is a row that is being measured.
type measurement struct {
	row
	primary, secondary *process
	before             [2]Report // of the primary and the secondary
	began              time.Time
}

// start starts a row's pool, and returns after its warm-up. The first checkpoints allocate buffers and fill the delta cache.
func start(t testing.TB, r row, warmUp time.Duration) *measurement {
	primary, secondary := startPool(t, r)
	primary.protect(r.Guests)
	if !r.Idle {
		primary.measure(Span{}) // discards the checkpoints of the first copy
		require.NoError(t, primary.call("Rewrite", true, &None{}))
	}
	primary.measure(r.span(warmUp))
	received := secondary.measure(Span{}) // first, so that it lacks the bytes of every checkpoint that is counted
	return &measurement{r, primary, secondary, [2]Report{primary.measure(Span{}), received}, time.Now()}
}

// span returns what a measurement of at least the given time covers.
func (r row) span(least time.Duration) Span {
	if r.Idle {
		return Span{Time: least}
	}
	return Span{Time: least, Checkpoints: 3}
}

// finish ends the measurement once it has lasted for the given time.
func (m *measurement) finish(t testing.TB, least time.Duration) (result, error) {
	a0, b0 := m.before[0], m.before[1]
	a1, b1, ended := m.primary.measure(m.span(least-time.Since(m.began))), m.secondary.measure(Span{}), time.Now()

	// Each reply to a client needs a new checkpoint. That of its first reply may be older than the measurement, and so may the next.
	require.LessOrEqual(t, len(a1.Samples.Latencies), (len(a1.Samples.Pauses)+2*m.Guests)*max(m.Clients, 1), "replies left without a checkpoint")
	require.Zero(t, a1.Samples.Resyncs, "a twin was resynced during the measurement")
	return result{
		row: m.row, samples: a1.Samples, elapsed: ended.Sub(m.began), cpu: a1.CPU - a0.CPU + b1.CPU - b0.CPU,
		wireBytes: b1.WireBytes - b0.WireBytes, peakBytes: [2]int64{a1.PeakBytes, b1.PeakBytes},
	}, verify(m.primary, m.secondary)
}

// verify compares all memory of twins and guests. It does so with both images, because a twin that is stuck equals one of them.
func verify(primary, secondary *process) error {
	for range 2 {
		var digests map[string]digest
		if err := primary.call("Rewrite", false, &None{}); err != nil {
			return err
		}
		if err := primary.call("Digests", None{}, &digests); err != nil {
			return err
		}
		if err := secondary.call("Verify", digests, &None{}); err != nil {
			return err
		}
	}
	return nil
}

// BenchmarkFT prints the table of the rows whose names match the regular expression in HOLDFAST_FT_ROWS. The references are rows too,
// such as tls-5000. "make ft-bench" runs it.
func BenchmarkFT(b *testing.B) {
	pattern := os.Getenv("HOLDFAST_FT_ROWS")
	if pattern == "" {
		b.Skip("it takes minutes and needs 10 GiB of memory: run make ft-bench")
	}
	chosen, err := regexp.Compile(pattern)
	require.NoError(b, err, "HOLDFAST_FT_ROWS")
	var table table
	var names []string
	step := func(name string, measure func(b *testing.B)) {
		if names = append(names, name); chosen.MatchString(name) {
			b.Run(name, measure)
		}
	}
	var idle *measurement
	if chosen.MatchString(idleRow.Name) {
		idle = start(b, idleRow, idleWarmUp)
	}
	for _, r := range allRows() {
		step(r.Name, func(b *testing.B) {
			if _, err := exec.LookPath(qemuProgram); err != nil && r.Devices != "" {
				b.Skip("it needs QEMU: run make lab-deps")
			}
			result, err := run(b, r, 3*time.Second)
			require.NoError(b, err)
			table.results = append(table.results, result)
		})
	}
	for _, method := range methods {
		for _, pages := range method.sizes {
			step(referenceName(method.name, pages), func(b *testing.B) {
				table.addReference(method.name, pages, method.measure(b, pages, time.Second/2))
			})
		}
	}
	step(idleRow.Name, func(b *testing.B) {
		result, err := idle.finish(b, idleLeast)
		require.NoError(b, err)
		table.results = append(table.results, result)
	})
	require.Regexp(b, regexp.MustCompile("(?m)"+pattern), strings.Join(names, "\n"), "HOLDFAST_FT_ROWS matches no row")
	table.print(os.Stdout)
}

// smokeRow is patient, so that a busy machine does not cause a failover.
var smokeRow = row{Name: "smoke", Guests: 2, Pages: 100, Changed: 64, Patience: 3}

func TestSmallRow(t *testing.T) {
	t.Parallel()
	r, err := run(t, smokeRow, 0)
	require.NoError(t, err)
	require.NotEmpty(t, r.Latencies)
	require.GreaterOrEqual(t, len(r.Pauses), 3)
	require.Greater(t, r.wireBytes, uint64(r.Pages*r.Changed))
	require.Positive(t, r.cpu)

	table := table{results: []result{r}}
	table.addReference(memcpy, r.Pages, measureMemcpy(t, r.Pages, 0))
	table.addReference(bareTLS, r.Pages, measureTLS(t, r.Pages, 0))
	var text strings.Builder
	table.print(&text)
	require.Regexp(t, `(?s)smoke.*memcpy-100.*tls-100`, text.String())
}

func TestWrongTwinFailsTheRow(t *testing.T) {
	t.Parallel()
	r := smokeRow
	r.Lossy = true
	_, err := run(t, r, 0)
	require.ErrorContains(t, err, "the twin's memory differs")
}
