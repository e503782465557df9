package api

import (
	"fmt"

	v1 "holdfast/xen/api/holdfast/v1"
)

// DescribeMigration says of a VM, without its name, how far its move is or that it has failed. It returns "" if there is neither.
func DescribeMigration(m *v1.Migration) string {
	const step = 10 // percent; each change of the text is a line in somebody's log
	switch {
	case m.GetActive() && m.Method == v1.Migration_SHUTDOWN:
		return "is shutting down, to boot again"
	case m.GetActive() && m.CopiedPercent != nil:
		return fmt.Sprintf("is migrating live, with %d %% of its memory copied", m.GetCopiedPercent()/step*step)
	case m.GetActive():
		return "is migrating live"
	case m.GetFailed():
		return "has failed to migrate live, which will be tried again (migrate --shutdown moves it with a shutdown)"
	}
	return ""
}
