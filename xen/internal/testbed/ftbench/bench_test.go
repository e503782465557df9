package ftbench

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/state"
)

// row is one case of the benchmark.
type row struct {
	Name    string
	Guests  int
	Pages   int  // of each guest; all of them change in each epoch
	Changed int  // bytes in each page
	Idle    bool // nothing changes, and there is no client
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
		row{Name: "ten-guests", Guests: 10, Pages: 500, Changed: light},
		row{Name: "idle", Guests: 1, Pages: 500, Changed: light, Idle: true})
}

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
	primary, secondary := startPool(t, r)
	primary.protect(r.Guests)
	// The first checkpoints allocate buffers and fill the delta cache.
	warmUp, span := Span{Time: least / 4}, Span{Time: least}
	if !r.Idle {
		warmUp.Checkpoints, span.Checkpoints = 3, 3
		primary.measure(Span{}) // discards the checkpoints of the first copy
		require.NoError(t, primary.call("Rewrite", true, &None{}))
	}
	a0, b0, began := primary.measure(warmUp), secondary.measure(Span{}), time.Now()
	a1, b1, ended := primary.measure(span), secondary.measure(Span{}), time.Now()

	// Each reply needs a checkpoint of its own. That of a client's first reply may be older than the measurement, and so may the next.
	require.LessOrEqual(t, len(a1.Samples.Latencies), len(a1.Samples.Pauses)+2*r.Guests, "replies left without a checkpoint")
	require.Zero(t, a1.Samples.Resyncs, "a twin was resynced during the measurement")
	return result{
		row: r, samples: a1.Samples, elapsed: ended.Sub(began), cpu: a1.CPU - a0.CPU + b1.CPU - b0.CPU,
		wireBytes: b1.WireBytes - b0.WireBytes, peakBytes: [2]int64{a1.PeakBytes, b1.PeakBytes},
	}, verify(primary, secondary)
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
	for _, r := range allRows() {
		step(r.Name, func(b *testing.B) {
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
