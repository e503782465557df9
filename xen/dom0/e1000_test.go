package dom0

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/hypervisor"
	"holdfast/xen/hypervisor/xlcfg"
)

func TestQEMUWithoutTheLeanE1000IsRecognized(t *testing.T) {
	qemu, err := exec.LookPath("qemu-system-x86_64")
	if err != nil || testing.Short() {
		t.Skip("needs qemu-system-x86_64, and no -short")
	}
	logs, lean := t.TempDir(), hypervisor.Definition{Name: "db", Config: xlcfg.LeanE1000().String()}
	fail := func(options ...string) {
		log, err := exec.CommandContext(t.Context(), qemu, append(options, "-nodefaults", "-display", "none")...).CombinedOutput()
		require.Error(t, err)
		require.NoError(t, os.WriteFile(filepath.Join(logs, "qemu-dm-db.log"), log, 0o600))
	}
	require.False(t, lacksLeanE1000(logs, lean), "QEMU has not run")

	fail("-device", "no-such-device")
	require.False(t, lacksLeanE1000(logs, lean), "another failure must not change the hardware")

	fail("-device", "e1000,romfile=", "-global", xlcfg.LeanE1000Property+"_removed=off")
	require.True(t, lacksLeanE1000(logs, lean))
	require.False(t, lacksLeanE1000(logs, hypervisor.Definition{Name: "db", Config: xlcfg.WithoutLeanE1000(lean.Config)}))
}
