package transparent

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// BackendsAttach reports whether this dom0's backends can take over a ring that is in use. Before Linux 5.6 they start at index 0, and
// connect all the same.
func BackendsAttach() bool {
	var name unix.Utsname
	return unix.Uname(&name) == nil && attaches(unix.ByteSliceToString(name.Release[:]))
}

func attaches(release string) bool {
	var major, minor int
	_, err := fmt.Sscanf(release, "%d.%d", &major, &minor)
	return err == nil && (major > 5 || major == 5 && minor >= 6)
}
