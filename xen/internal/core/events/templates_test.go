package events

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
)

var update = flag.Bool("update", false, "rewrite the golden files in testdata")

// unreported are the notices that are for the daemon or for who gave an order.
var unreported = map[model.NoticeKind]bool{model.NoticeDone: true, model.NoticeWaits: true, model.NoticeDocument: true}

// TestTemplates: every notice for operators has a text, and none uses the protocol's internal terms. The golden file shows them all.
func TestTemplates(t *testing.T) {
	var text strings.Builder
	of := subject{vm: "db", node: "a", other: "b", self: "w", link: "a2", detail: "DETAIL"}
	for kind := model.NoticeKind(1); ; kind++ {
		if _, known := model.ParseNotice(kind.String()); !known {
			break
		}
		s, reported := templates[kind]
		require.NotEqual(t, unreported[kind], reported, kind.String())
		require.Equal(t, reported, Tells(kind.String()))
		if !reported {
			continue
		}
		line := s.format(of)
		for _, word := range []string{"generation", "in-sync", "fence", "epoch", "primary", "secondary", "twin", "{", "}"} {
			require.NotContains(t, strings.ToLower(line), word, kind.String())
		}
		fmt.Fprintf(&text, "%-15s %-8s %s\n", kind, strings.ToLower(s.weight.String()), line)
	}
	const golden = "testdata/templates.golden"
	if *update {
		require.NoError(t, os.MkdirAll("testdata", 0o755))
		require.NoError(t, os.WriteFile(golden, []byte(text.String()), 0o644))
	}
	want, err := os.ReadFile(golden)
	require.NoError(t, err)
	require.Equal(t, string(want), text.String(), "go test ./xen/internal/core/events -update rewrites it")
}

func TestTemplateWithoutDetailIsASentence(t *testing.T) {
	require.Equal(t, "An operator overrode the safety rules on a.", templates[model.NoticeOverride].format(subject{node: "a"}))
}
