package xlcfg

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestHostAccess(t *testing.T) {
	for text, want := range map[string]string{
		`name = "db"; type = "hvm"; memory = 512; serial = "pty"; bios = "ovmf"`:     "",
		`bootloader = "pygrub"; extra = "quiet"`:                                     "",
		`vif = [ "", "mac=00:16:3e:00:00:01, bridge=br0,model=e1000" ]`:              "",
		`disk = [ "vdev=xvda,script=block-drbd,target=r0", ",raw,hdc,cdrom" ]`:       "",
		`disk = [ "/srv/install.iso,raw,hdc,cdrom" ]`:                                "disk",
		`vif = [ "bridge=br0" ]; vif += [ "script=vif-other" ]`:                      "vif",
		`bootloader = "pygrub"; bootloader = "/opt/other"`:                           "bootloader",
		`serial = [ "pty", "file:/var/log/db" ]`:                                     "serial",
		`kernel = "/boot/vmlinuz"; device_model_args_hvm = [ "-device", "ivshmem" ]`: "device_model_args_hvm kernel",
		`setting_of_a_later_xen = 1`:                                                 "setting_of_a_later_xen",
	} {
		c, err := Parse(text)
		require.NoError(t, err, text)
		require.Equal(t, want, strings.Join(c.HostAccess(), " "), text)
	}
}
