package dom0

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/hypervisor/xlcfg"
)

func TestLacks(t *testing.T) {
	folder := t.TempDir()
	for _, name := range []string{"vmlinuz", "xenbr0", "br.7"} {
		require.NoError(t, os.WriteFile(filepath.Join(folder, name), nil, 0o600))
	}
	for config, want := range map[string]string{
		`kernel = "@/vmlinuz"`:                                    "",
		"kernel = '@/vmlinuz'\nramdisk = '@/initrd'":              "its ramdisk @/initrd does not exist",
		"bootloader = 'pygrub'\nkernel = '@/in-the-guest'":        "",
		`firmware = "uefi"`:                                       "",
		`vif = [ "bridge=xenbr0", "bridge=br.7", "ip=10.0.0.1" ]`: "",
		`vif = [ "bridge=xenbr0.102", "bridge=xenbr0:1:2" ]`:      "",
		`vif = [ "bridge=xenbr0", "bridge=xenbr1" ]`:              "its bridge xenbr1 does not exist",
	} {
		c, err := xlcfg.Parse(strings.ReplaceAll(config, "@", folder))
		require.NoError(t, err)
		if err = lacks(c, folder); want == "" {
			require.NoError(t, err, config)
		} else {
			require.EqualError(t, err, strings.ReplaceAll(want, "@", folder))
		}
	}
}
