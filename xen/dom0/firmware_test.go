package dom0

import (
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"

	"holdfast/xen/hypervisor/xlcfg"
)

func TestFindFirmware(t *testing.T) {
	root := fstest.MapFS{}
	require.Empty(t, findFirmware(root))
	root["usr/lib/x86_64-linux-gnu/libxenlight.so.4.20.0"] = &fstest.MapFile{Data: []byte("ovmf\x00/etc/xen\x00/usr/share/ovmf/OVMF.fd\x00")}
	require.Equal(t, "/usr/share/ovmf/OVMF.fd", findFirmware(root))
	root["usr/local/lib/libxenlight.so.4.21.0"] = &fstest.MapFile{Data: []byte("ovmf\x00")}
	require.Empty(t, findFirmware(root), "a Xen that was built from source is used instead")
}

func TestLacksFirmware(t *testing.T) {
	folder := t.TempDir()
	for name, image := range map[string]string{"xen": "\x7fELF" + tdxMetadata, "kvm": "\x00" + tdxMetadata, "both": "\x00"} {
		require.NoError(t, os.WriteFile(filepath.Join(folder, name), []byte(image), 0o600))
	}
	for _, c := range []struct{ config, file, want string }{
		{`bios = "ovmf"`, "xen", ""},
		{`bios = "ovmf"`, "both", ""},
		{`bios = "ovmf"`, "kvm", "does not support Xen"},
		{`bios = "OVMF"`, "absent", "does not exist"},
		{`firmware = "uefi"`, "absent", "does not exist"},
		{`bios = "ovmf"; firmware = "seabios"`, "absent", ""},
		{`bios = "ovmf"; bios_path_override = "/own.fd"`, "absent", ""},
		{`memory = 64`, "absent", ""},
	} {
		config, err := xlcfg.Parse("type = 'hvm'\n" + c.config)
		require.NoError(t, err)
		require.NoError(t, lacksFirmware(config, ""), "what is not known is no objection")
		if err := lacksFirmware(config, filepath.Join(folder, c.file)); c.want == "" {
			require.NoError(t, err, c)
		} else {
			require.ErrorContains(t, err, c.want, c)
		}
	}
}
