package dom0

import (
	"os"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/hypervisor"
	"holdfast/xen/hypervisor/xlcfg"
	"holdfast/xen/testbed/conformance"
)

// TestConformance needs a dom0 without a daemon. HOLDFAST_XEN_GUEST is the configuration file of a guest that it may boot and destroy,
// and HOLDFAST_XEN_BOOTED a shell command that succeeds when that guest is up. Package lab has a test that sets all this up.
func TestConformance(t *testing.T) {
	file, booted := os.Getenv("HOLDFAST_XEN_GUEST"), os.Getenv("HOLDFAST_XEN_BOOTED")
	if file == "" || booted == "" {
		t.Skip("needs Xen: HOLDFAST_LAB=1 go test -run TestXenConforms ./xen/lab")
	}
	text, err := os.ReadFile(file)
	require.NoError(t, err)
	config, err := xlcfg.Parse(string(text))
	require.NoError(t, err)
	require.Len(t, config["name"], 1)
	conformance.Run(t, func(t *testing.T, check func(*testing.T, conformance.Subject)) {
		folder := t.TempDir()
		check(t, conformance.Subject{
			Open:   func() (hypervisor.Hypervisor, error) { return Open(folder) },
			Guest:  hypervisor.Definition{Name: config["name"][0], Config: string(text)},
			Booted: func() bool { return exec.CommandContext(t.Context(), "sh", "-c", booted).Run() == nil },
		})
	})
}
