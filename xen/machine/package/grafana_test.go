package pkg

import (
	"encoding/json"
	"fmt"
	"image"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

type dashboard struct {
	Templating struct {
		List []struct{ Name, Type, Query string }
	}
	Panels []panel
}

type panel struct {
	ID          int
	Type, Title string
	Datasource  struct{ UID string }
	GridPos     struct{ X, Y, W, H int }
	Targets     []struct{ Expr, LegendFormat string }
}

func readDashboard(t *testing.T) (d dashboard) {
	text, err := os.ReadFile("grafana.json")
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(text, &d))
	return d
}

var (
	variable = regexp.MustCompile(`\$\{?([a-z]\w*)`)
	selector = regexp.MustCompile(`(holdfast_\w+)(?:\{([^}]*)\})?`)
	matcher  = regexp.MustCompile(`(\w+)(?:=~?|!=|!~)"`)
	legend   = regexp.MustCompile(`\{\{(\w+)\}\}`)
	listed   = regexp.MustCompile(`^label_values\((.*), (\w+)\)$`)
	// aggregation matches "max by (a, b) (" and so on, up to the first metric inside.
	aggregation = regexp.MustCompile(`by \(([^)]*)\) \((?:\w+\()*(holdfast_\w+)`)
)

// TestDashboardIsValid: panels do not overlap, ask the chosen data source about the chosen pool, and begin with the main question.
func TestDashboardIsValid(t *testing.T) {
	d := readDashboard(t)
	require.Equal(t, "May a host fail now?", d.Panels[0].Title)
	var variables []string
	for _, v := range d.Templating.List {
		variables = append(variables, v.Name)
	}
	require.Subset(t, variables, []string{"datasource", "pool"})
	placed := map[int]image.Rectangle{}
	for _, p := range d.Panels {
		at := image.Rect(p.GridPos.X, p.GridPos.Y, p.GridPos.X+p.GridPos.W, p.GridPos.Y+p.GridPos.H)
		assert.True(t, !at.Empty() && at.Max.X <= 24, "%s is outside the grid", p.Title)
		assert.NotContains(t, placed, p.ID, p.Title)
		for id, other := range placed {
			assert.False(t, at.Overlaps(other), "%s covers panel %d", p.Title, id)
		}
		if placed[p.ID] = at; p.Type == "row" {
			continue
		}
		assert.Equal(t, "${datasource}", p.Datasource.UID, p.Title)
		assert.NotEmpty(t, p.Targets, p.Title)
		for _, target := range p.Targets {
			for _, found := range variable.FindAllStringSubmatch(target.Expr, -1) {
				assert.Contains(t, variables, found[1], p.Title)
			}
			for _, found := range selector.FindAllStringSubmatch(target.Expr, -1) {
				assert.Contains(t, found[2], `pool="$pool"`, p.Title)
			}
		}
	}
}

// checkDashboard fails unless each metric that the dashboard asks for is in labels, with the labels that it selects, groups or shows.
func checkDashboard(t *testing.T, labels map[string]string) {
	has := func(metric, label string) {
		assert.Contains(t, strings.Split(labels[metric], ","), label, "the dashboard asks for %s of %s", label, metric)
	}
	check := func(expr string, shown ...string) {
		for _, found := range selector.FindAllStringSubmatch(expr, -1) {
			for _, l := range matcher.FindAllStringSubmatch(found[2], -1) {
				has(found[1], l[1])
			}
			for _, l := range shown {
				has(found[1], l)
			}
		}
		for _, found := range aggregation.FindAllStringSubmatch(expr, -1) {
			kept := strings.Split(found[1], ", ")
			assert.Subset(t, kept, shown, expr)
			for _, l := range kept {
				has(found[2], l)
			}
		}
	}
	d := readDashboard(t)
	for _, v := range d.Templating.List {
		if v.Type == "query" {
			found := listed.FindStringSubmatch(v.Query)
			require.NotNil(t, found, v.Query)
			check(found[1], found[2])
		}
	}
	for _, p := range d.Panels {
		for _, target := range p.Targets {
			var shown []string
			for _, found := range legend.FindAllStringSubmatch(target.LegendFormat, -1) {
				shown = append(shown, found[1])
			}
			check(target.Expr, shown...)
		}
	}
}

// TestPromQL has Prometheus parse all queries and rules, and evaluate those in testdata/promql.yml. There, a panel's first query is the
// recorded series panel{title="…"}.
func TestPromQL(t *testing.T) {
	if _, err := exec.LookPath("promtool"); err != nil {
		t.Skip("no promtool here; Debian has it in the package prometheus")
	}
	values := strings.NewReplacer("$pool", "plant", "$vm", ".*", "$__rate_interval", "5m")
	records := "groups:\n- name: dashboard\n  rules:\n"
	for _, p := range readDashboard(t).Panels {
		for i, target := range p.Targets {
			records += fmt.Sprintf("  - {record: %s, labels: {title: %q}, expr: %q}\n", "panel"+strings.Repeat("_", i), p.Title, values.Replace(target.Expr))
		}
	}
	folder := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(folder, "dashboard.yml"), []byte(records), 0o644))
	for _, file := range []string{"alerts.yml", "testdata/promql.yml"} {
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(filepath.Join(folder, filepath.Base(file)), text, 0o644))
	}
	said, err := exec.Command("promtool", "test", "rules", filepath.Join(folder, "promql.yml")).CombinedOutput()
	require.NoError(t, err, "%s", said)
}
