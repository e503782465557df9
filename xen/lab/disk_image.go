package lab

import (
	"context"
	"fmt"
	"os"
	"path"
	"path/filepath"

	"holdfast/xen/lab/agent"
)

// ImageBootDir is the folder in dom0 with the kernel and the initramfs of a guest that has an Image.
const ImageBootDir = "/boot/image"

// imageConfig returns the part of such a guest's configuration that says how it boots and what devices it has.
func (g *Guest) imageConfig() string {
	return fmt.Sprintf(`kernel = "%[1]s/vmlinuz"
ramdisk = "%[1]s/initrd.img"
cmdline = "root=/dev/xvda ro quiet net.ifnames=0 console=hvc0 %[2]s"
disk = [ "format=raw,vdev=xvda,access=rw,script=block-lab,target=%[3]s" ]
vif = [ "bridge=xenbr0,script=vif-lab,mac=%[4]s" ]
`, ImageBootDir, agent.LeanKernel, g.Disk, g.MAC())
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
