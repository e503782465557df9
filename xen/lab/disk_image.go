package lab

import (
	"context"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"strings"

	"holdfast/xen/dom0/devicemodel"
	"holdfast/xen/hypervisor/xlcfg"
	"holdfast/xen/lab/agent"
)

// ImageBootDir is the folder in dom0 with the kernel and the initramfs of a guest that has an Image.
const ImageBootDir = "/boot/image"

// imageConfig returns the part of such a guest's configuration that says how it boots and what devices it has. An HVM guest has those
// of a VM from holdfast create.
func (g *Guest) imageConfig() string {
	root, console, nic, machine := "xvda", "hvc0", "", ""
	if g.Kind == HVM {
		console, nic, machine = "ttyS0", "model=e1000,", xlcfg.Machine{}.String()
		qemu := devicemodel.Monitors(g.Name)
		if !g.Drivers { // they would unplug the card
			qemu = append(qemu, "-global", xlcfg.LeanE1000Property+"=off")
		}
		machine += `device_model_args_hvm = [ "` + strings.Join(qemu, `", "`) + "\" ]\n"
	}
	options := agent.LeanKernel
	if g.Kind == HVM {
		options += " pci=noearly" // an early search of all buses would ask the device model for minutes
	}
	if g.Kind == HVM && !g.Drivers {
		// Without nopv, Linux would still use Xen's clock and events, and be checkpointed as a guest with drivers. With it, Linux
		// tests the timer's interrupt, and panics if an emulated host delivers that late.
		options += " nopv no_timer_check"
		root, nic, machine = "sda", "type=ioemu,"+nic, machine+"xen_platform_pci = 0\n"
	}
	disks := fmt.Sprintf("%q", "format=raw,vdev=xvda,access=rw,script=block-lab,target="+g.Disk)
	if g.Kind == HVM {
		disks += `, "vdev=hdd,devtype=cdrom,access=ro,target="`
	}
	return fmt.Sprintf(`kernel = "%[1]s/vmlinuz"
ramdisk = "%[1]s/initrd.img"
cmdline = "root=/dev/%[2]s ro quiet net.ifnames=0 console=%[3]s %[4]s"
disk = [ %[5]s ]
vif = [ "%[6]sbridge=xenbr0,script=vif-lab,mac=%[7]s" ]
`, ImageBootDir, root, console, options, disks, nic, g.MAC()) + machine
}

// writeImage writes the guest's disk to the start of a host's disk, which is a file of this computer.
func (g *Guest) writeImage(disk string) error {
	out, err := os.OpenFile(disk, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer out.Close()
	if err := copyData(out, filepath.Join(g.Image, "root.img")); err != nil {
		return err
	}
	return out.Close()
}

// pushBootFiles gives a host the guest's kernel and initramfs.
func (g *Guest) pushBootFiles(ctx context.Context, a *agent.Client) error {
	if _, err := output(ctx, a, "mkdir", "-p", ImageBootDir); err != nil {
		return err
	}
	for _, name := range []string{"vmlinuz", "initrd.img"} {
		if err := pushFile(ctx, a, filepath.Join(g.Image, name), path.Join(ImageBootDir, name), 0o644); err != nil {
			return err
		}
	}
	return nil
}
