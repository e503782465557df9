package metrics

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/xen/base/invariants"
	"holdfast/xen/testbed/reference"
)

func TestReference(t *testing.T) {
	var page strings.Builder
	page.WriteString("# Metrics\n\n" +
		"A member serves these at `/metrics` in Prometheus's format once `metrics.listen` is set in its configuration file, along with the " +
		"usual `go_` and `process_` metrics. Those below all have the label `pool`, and counters start at 0 with the daemon.\n\n" +
		"Every member with quorum reports the state of all VMs, so a VM stays in your graphs when its host fails. " +
		"A scrape asks the other members, and takes up to 2 s if one does not answer.\n")
	for _, group := range definitions {
		fmt.Fprintf(&page, "\n## %s\n\n| Metric | Type | Labels | Meaning |\n|---|---|---|---|\n", group.topic)
		for _, d := range group.metrics {
			fmt.Fprintf(&page, "| `%s` | %s | %s | %s |\n", d.name, d.kind, strings.Join(labelsOf[d.name], ", "), d.meaning)
		}
	}
	reference.Check(t, "metrics.md", page.String())
}

// TestDefinitionsAreTheMetricsInUse reads the source, because some metrics appear only after rare failures.
func TestDefinitionsAreTheMetricsInUse(t *testing.T) {
	files, err := filepath.Glob("*.go")
	require.NoError(t, err)
	literal, used := regexp.MustCompile(`"(holdfast_\w+)"`), map[string]bool{}
	for _, file := range append(files, "../../observe/status/gauges.go") {
		if file == "definitions.go" || strings.HasSuffix(file, "_test.go") {
			continue
		}
		source, err := os.ReadFile(file)
		require.NoError(t, err)
		for _, found := range literal.FindAllStringSubmatch(string(source), -1) {
			used[found[1]] = true
		}
	}
	require.Equal(t, slices.Sorted(maps.Keys(labelsOf)), slices.Sorted(maps.Keys(used)))
}

func TestMismatchWithDefinitionFailsOnlyTests(t *testing.T) {
	set := New("plant")
	require.Panics(t, func() { set.Name("holdfast_unknown") })
	require.Panics(t, func() { set.Name("holdfast_vm_up", "db") })

	strict = func() bool { return false }
	defer func() { strict = invariants.Enabled }()
	require.Equal(t, `holdfast_unknown{pool="plant"}`, set.Name("holdfast_unknown", "db"))
	require.Equal(t, `holdfast_vm_up{pool="plant",vm="db"}`, set.Name("holdfast_vm_up", "db"))
	require.Equal(t, `holdfast_quorum{pool="plant"}`, set.Name("holdfast_quorum", "db"))
}

func TestMetricsHaveTheirDefinedTypes(t *testing.T) {
	set := New("plant")
	set.Backup("db", true, time.Now())
	set.Restore("db", true)
	set.ImportEnded("done")
	set.Checkpoint("db", 1, 1, 1)
	set.CheckpointMethod("db", true)
	set.CheckpointAttempts("db", 1)
	set.CheckpointWithoutQEMU("db", true)
	set.Delayed("db", 1)
	for _, kind := range []model.NoticeKind{model.NoticePromoted, model.NoticeStarted, model.NoticeDamaged, model.NoticeRepaired, model.NoticeFaultCounted} {
		set.Notice(kind, "db", "a", "host")
	}
	set.Throttled("db", true, 1)
	set.Overflowed("db")
	set.WatchBudget(func() (limit, used, peak int64) { return 3, 1, 2 })
	set.Watchdog(true, true)
	set.Notification("mail", true)
	set.Channel("mail", 0, false, time.Now())
	var text strings.Builder
	set.Write(&text)
	for _, group := range definitions {
		for _, d := range group.metrics {
			if d.kind != "gauge" || strings.Contains(text.String(), d.name+"{") { // package status writes the other gauges
				require.Contains(t, text.String(), "# TYPE "+d.name+" "+d.kind+"\n")
			}
		}
	}
}
