package xlcfg

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDisks(t *testing.T) {
	for text, want := range map[string]Disk{
		"/dev/vg/db,raw,xvda,rw":                                           {Target: "/dev/vg/db", Format: "raw", Device: "xvda"},
		"phy:/dev/vg/db,xvda,w":                                            {Target: "/dev/vg/db", Format: "raw", Device: "xvda"},
		"/dev/vg/db, , hda":                                                {Target: "/dev/vg/db", Format: "raw", Device: "hda"},
		"format=raw, vdev=xvda, access=rw, target=/disks/a,b":              {Target: "/disks/a,b", Format: "raw", Device: "xvda"},
		"vdev=hdc,access=ro,devtype=cdrom,target=/root/win.iso":            {Target: "/root/win.iso", Format: "raw", Device: "hdc", CD: true, ReadOnly: true},
		"format=raw,vdev=xvda,access=rw,script=block-lab,target=/dev/dm-0": {Target: "/dev/dm-0", Format: "raw", Device: "xvda", Script: "block-lab"},
		"/dev/vg/log,qcow2,xvdb,ro":                                        {Target: "/dev/vg/log", Format: "qcow2", Device: "xvdb", ReadOnly: true},
		",,hdc,cdrom":                                                      {Format: "raw", Device: "hdc", CD: true, ReadOnly: true},
		"phy:/dev/cdrom,hdc:cdrom,r":                                       {Target: "/dev/cdrom", Format: "raw", Device: "hdc", CD: true, ReadOnly: true},
		"vdev=xvda,discard,target=/dev/a":                                  {Target: "/dev/a", Format: "raw", Device: "xvda"},
		"/dev/a,raw,xvda,rw,backend=net":                                   {Target: "/dev/a", Format: "raw", Device: "xvda", Special: "backend=net"},
	} {
		require.Equal(t, []Disk{want}, Config{"disk": {text}}.Disks(), text)
		if want.Special == "" {
			want.Format, want.Target = "raw", "/dev/nbd7"
			require.Equal(t, []Disk{want}, Config{"disk": {want.On("/dev/nbd7")}}.Disks(), text)
		}
	}
}

func TestOnlyEmulated(t *testing.T) {
	const plain = "type = 'hvm'\nxen_platform_pci = 0\n"
	for text, want := range map[string]bool{
		plain: true,
		"builder = 'hvm'\nxen_platform_pci = '0'": true,
		"type = 'hvm'":                                          false,
		"type = 'pvh'\nxen_platform_pci = 0":                    false,
		plain + "dm_restrict = 1":                               false,
		plain + "device_model_user = 'qemu'":                    false,
		plain + "device_model_stubdomain_override = 1":          false,
		plain + "device_model_override = '/opt/qemu'":           false,
		plain + "device_model_version = 'qemu-xen-traditional'": false,
	} {
		c, err := Parse(text)
		require.NoError(t, err)
		require.Equal(t, want, c.OnlyEmulated(), text)
	}
}
