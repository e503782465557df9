package health

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/testbed/reference"
)

// TestReference keeps the manual's table of components equal to Table.
func TestReference(t *testing.T) {
	const page = "docs/concepts.md"
	const notice = "<!-- This table is generated from the code by \"make reference\". -->\n\n"
	text, err := os.ReadFile("../../../" + page)
	require.NoError(t, err)
	before, rest, found := strings.Cut(string(text), notice)
	require.True(t, found)
	_, after, _ := strings.Cut(rest, "\n\n")

	var table strings.Builder
	table.WriteString("| Component | Evidence | Expires after | The VM, when it fails |\n|---|---|---|---|\n")
	for _, row := range Table {
		age := fmt.Sprintf("%.0f s", row.MaxAge.Seconds())
		switch {
		case row.Impact == OnNothing:
			age = "At most `failure-detection`"
		case row.MaxAge == 0:
			age = "A reboot"
		}
		title := strings.ToUpper(row.Title[:1]) + row.Title[1:]
		fmt.Fprintf(&table, "| %s | %s | %s | %s |\n", title, row.Evidence, age, describe(row.Reaction))
	}
	reference.CheckFile(t, page, before+notice+table.String()+"\n"+after)
}

func describe(r Reaction) string {
	switch {
	case r.FT == r.HA && r.HA == r.Restart:
		return r.FT + "."
	case r.FT == r.HA:
		return fmt.Sprintf("`ft`, `ha`: %s. `restart`: %s.", r.FT, r.Restart)
	case r.HA == r.Restart:
		return fmt.Sprintf("`ft`: %s. `ha`, `restart`: %s.", r.FT, r.HA)
	}
	return fmt.Sprintf("`ft`: %s. `ha`: %s. `restart`: %s.", r.FT, r.HA, r.Restart)
}
