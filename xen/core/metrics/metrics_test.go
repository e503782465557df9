package metrics

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
)

func TestLabelsHaveOnlyTheEscapesOfPrometheus(t *testing.T) {
	set := New("a\tb\xff")
	set.Notice(model.NoticePromoted, "kasse\u00a01 \"x\"\n\\", "b", "")
	var text strings.Builder
	set.Write(&text)
	require.Contains(t, text.String(), "holdfast_vm_failovers_total{pool=\"a\tb\uFFFD\",vm=\"kasse\u00a01 "+`\"x\"\n\\"} 1`)
}
