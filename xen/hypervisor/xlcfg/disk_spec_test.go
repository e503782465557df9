package xlcfg

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

var diskSpecs = map[string]Disk{
	",hdd:cdrom,r":                                  {Format: "raw", Device: "hdd", CD: true, ReadOnly: true},
	"phy:,hdc:cdrom,r":                              {Format: "raw", Device: "hdc", CD: true, ReadOnly: true},
	"vdev=hdc,devtype=cdrom":                        {Format: "raw", Device: "hdc", CD: true, ReadOnly: true},
	"phy:/dev/a,ioemu:hda,w":                        {Target: "/dev/a", Format: "raw", Device: "hda"},
	" file:/a.img, hda:disk, w,":                    {Target: "/a.img", Format: "raw", Device: "hda"},
	"tap2:tapdisk:aio:/a.img,xvda,w":                {Target: "/a.img", Format: "raw", Device: "xvda"},
	"tap:qcow2:/a.qcow2,xvda,r":                     {Target: "/a.qcow2", Format: "qcow2", Device: "xvda", ReadOnly: true},
	"drbd:ledger,xvda,w":                            {Target: "ledger", Format: "raw", Device: "xvda", Script: "block-drbd"},
	"images/a.img,raw,xvda,rw":                      {Target: "images/a.img", Format: "raw", Device: "xvda"},
	"/dev/a,raw,xvda,rw,untrusted":                  {Target: "/dev/a", Format: "raw", Device: "xvda", Untrusted: true},
	"no-discard,/dev/a,,xvda,trusted":               {Target: "/dev/a", Format: "raw", Device: "xvda", NoDiscard: true},
	"format=raw,/dev/a,xvda,ro":                     {Target: "/dev/a", Format: "raw", Device: "xvda", ReadOnly: true},
	"vdev=xvda,target=/dev/by-path/ip-1:3260=x,":    {Target: "/dev/by-path/ip-1:3260=x", Format: "raw", Device: "xvda"},
	"/dev/a,,xvda,backend=Domain-0,backendtype=phy": {Target: "/dev/a", Format: "raw", Device: "xvda", BackendType: "phy"},
	"/dev/a,,xvda,specification=virtio":             {Target: "/dev/a", Format: "raw", Device: "xvda", Special: "specification=virtio"},
	"/dev/a,,xvda,colo,colo-port=9000":              {Target: "/dev/a", Format: "raw", Device: "xvda", Special: "colo"},
}

func TestDiskSpecs(t *testing.T) {
	for spec, want := range diskSpecs {
		got, err := parseDisk(spec)
		require.NoError(t, err, spec)
		require.Equal(t, want, got, spec)
	}
}

// FuzzDisk: the guest sees the same disk after it was moved to another device.
func FuzzDisk(f *testing.F) {
	for spec := range diskSpecs {
		f.Add(spec)
	}
	f.Fuzz(func(t *testing.T, spec string) {
		want, err := parseDisk(spec)
		if err != nil || strings.ContainsAny(want.Device, ": \t\n") { // no guest has such a device
			return
		}
		got, err := parseDisk(want.On("/dev/nbd7"))
		require.NoError(t, err)
		want.Target, want.Format, want.Special, want.BackendType = "/dev/nbd7", "raw", "", ""
		require.Equal(t, want, got)
	})
}
