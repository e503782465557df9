package compat

import (
	"testing"
)

// TestCreateOnAReleasedHost: each release takes the command from the other, whichever name of the method that uses.
func TestCreateOnAReleasedHost(t *testing.T) {
	t.Parallel()
	today := todaysProgram(t)
	p := newPool(t, releasedProgram(t), today, today)
	p.found()
	const create = "create db --disk 2M --memory 256M --vlan 30 --dry-run --when-ready --on "
	p.b.succeeds(create + "a")
	p.a.succeeds(create + "b")
}
