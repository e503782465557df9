package compat

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// TestCreateOnAReleasedHost: a host that would ignore the firmware or the VLAN does not get the command.
func TestCreateOnAReleasedHost(t *testing.T) {
	t.Parallel()
	today := todaysProgram(t)
	p := newPool(t, programOf(t, "e5de4e84"), today, today)
	p.found()
	const create = "create db --on a --disk 2M --memory 256M --dry-run "
	p.b.succeeds(create + "--when-ready")
	for _, flag := range []string{"--vlan 30", "--firmware uefi"} {
		p.b.awaitOutput(create+flag, "does not know all options")
		_, err := p.b.holdfast(create + flag)
		require.Error(t, err)
	}
}
