package settings

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/core/node"
	"holdfast/xen/member/setting"
	"holdfast/xen/testbed/reference"
	"holdfast/xen/vm/checkpoint"
)

const introduction = `# Settings

'holdfast settings KEY=VALUE...' changes settings of the pool, and 'holdfast set NAME KEY=VALUE...' those of a VM, group or host.
A command applies all its keys or none.
No daemon has to be restarted. The value 'default' removes a setting.
A VM inherits the settings of its group, unless it has its own.

'holdfast settings --all' shows the settings of the pool, 'holdfast status VM' the latency target and the checkpoint method, and 'holdfast policies' the rest.
Hidden values are shown as '(set)'. Give them with '--from-file', so that they stay out of the shell history.
`

func TestReference(t *testing.T) {
	page, last := strings.ReplaceAll(introduction, "'", "`"), setting.Scope(0)
	for _, s := range setting.Table {
		if scope := s.Scope.String(); s.Scope != last {
			page += "\n## " + strings.ToUpper(scope[:1]) + scope[1:] + "\n\n| Key | Values | Default | Meaning |\n|---|---|---|---|\n"
		}
		if last = s.Scope; s.Default != "" {
			s.Default = "`" + s.Default + "`"
		}
		if s.Hidden {
			s.Help += " Hidden."
		}
		page += fmt.Sprintf("| `%s` | %s | %s | %s |\n", s.Name, s.Type.Range, s.Default, s.Help)
	}
	reference.Check(t, "settings.md", page)
}

// The layers below apply these settings without the table.
func TestTableAgreesWithLowerLayers(t *testing.T) {
	least, most := node.MinFailureDetection.Milliseconds(), node.DefaultFailureDetection.Milliseconds()
	detection := setting.Find(setting.Pool, "failure-detection")
	require.Equal(t, fmt.Sprintf("from %d to %d ms", least, most), detection.Type.Range)
	require.Equal(t, fmt.Sprintf("%dms", most), detection.Default)
	require.EqualValues(t, checkpoint.DefaultMethod, setting.Find(setting.VM, "checkpoint-method").Default)
}
