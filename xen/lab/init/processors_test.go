package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/hypervisor/xlcfg"
)

// TestSpareFirst: guests of a host with one processor have no other one. The toolstack's other settings stay.
func TestSpareFirst(t *testing.T) {
	for processors, mask := range map[int]string{1: "", 2: "all,^0"} {
		file := filepath.Join(t.TempDir(), "xl.conf")
		require.NoError(t, os.WriteFile(file, []byte("autoballoon=\"off\"\n# no end of line"), 0o644))
		require.NoError(t, spareFirst(file, processors))
		first, err := os.ReadFile(file)
		require.NoError(t, err)
		settings, err := xlcfg.Parse(string(first))
		require.NoError(t, err)
		require.Equal(t, mask, settings.Text("vm.hvm.cpumask"))
		require.Equal(t, "off", settings.Text("autoballoon"))

		require.NoError(t, spareFirst(file, processors))
		second, err := os.ReadFile(file)
		require.NoError(t, err)
		require.Equal(t, first, second, "a second start changes nothing")
	}
}
