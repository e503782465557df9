package daemon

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

// untold are the notices that are for the daemon or for who gave an order.
var untold = map[model.NoticeKind]bool{model.NoticeDone: true, model.NoticeWaits: true, model.NoticeDocument: true}

// TestSayings: people are told of everything, in words that they know. The golden file is there to be read.
func TestSayings(t *testing.T) {
	var text strings.Builder
	of := subject{vm: "db", node: "a", other: "b", self: "w", link: "a2", detail: "DETAIL"}
	for kind := model.NoticeKind(1); ; kind++ {
		if _, known := model.ParseNotice(kind.String()); !known {
			break
		}
		s, told := sayings[kind]
		require.NotEqual(t, untold[kind], told, kind.String())
		if !told {
			continue
		}
		line := s.word(of)
		for _, word := range []string{"generation", "in-sync", "fence", "quorum", "epoch", "primary", "secondary", "twin", "{", "}"} {
			require.NotContains(t, strings.ToLower(line), word, kind.String())
		}
		fmt.Fprintf(&text, "%-15s %-8s %s\n", kind, strings.ToLower(s.weight.String()), line)
	}
	const golden = "testdata/sayings.golden"
	if *update {
		require.NoError(t, os.MkdirAll("testdata", 0o755))
		require.NoError(t, os.WriteFile(golden, []byte(text.String()), 0o644))
	}
	want, err := os.ReadFile(golden)
	require.NoError(t, err)
	require.Equal(t, string(want), text.String(), "go test ./xen/daemon -update rewrites it")
}

func TestSayingWithoutDetailIsASentence(t *testing.T) {
	require.Equal(t, "An operator overrode the rules on a.", sayings[model.NoticeOverride].word(subject{node: "a"}))
}
