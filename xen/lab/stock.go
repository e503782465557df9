package lab

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"holdfast/xen/lab/agent"
	"holdfast/xen/lab/image"
	"holdfast/xen/lab/machine"
)

// Stock describes machines as an administrator has them: Debian with systemd, udev, LVM and Xen's own hotplug scripts,
// installed on the disk "system".
//
// A saved state of such a machine belongs to the content of that disk. So it serves for the first start only, and a
// machine that lost its power boots. The state is saved before the package is installed, and serves every build.
type Stock struct {
	// Xen is the hosts' version of Xen, one of image.XenVersions; empty for image.DefaultXen.
	Xen string
	// Package is the absolute path of a Debian package that every machine installs; empty for none.
	Package string
}

// StockBootLimit is how long a stock machine or guest may take to boot. On free processors it takes two minutes.
const StockBootLimit = 20 * time.Minute

// Sizes of stock machines, in MiB.
const (
	stockWitnessMemory = 512
	stockGuestMemory   = 384
	leastStockDisk     = 2048
)

func (s *Stock) xen() string { return cmp.Or(s.Xen, image.DefaultXen) }

// validateStock fails with ErrConfig for what cannot be with stock machines, or without them.
func (c *Config) validateStock() error {
	switch s := c.Stock; {
	case c.Guest != nil && c.Guest.Stock != (s != nil):
		return fmt.Errorf("%w: stock hosts run stock guests, and no other hosts do", ErrConfig)
	case s == nil:
	case !slices.Contains(image.XenVersions(), s.xen()):
		return fmt.Errorf("%w: --xen %s: the versions are %q", ErrConfig, s.Xen, image.XenVersions())
	case c.Daemon != "":
		return fmt.Errorf("%w: --daemon: stock machines install a package; name it with --package", ErrConfig)
	case len(c.Services) > 0:
		return fmt.Errorf("%w: --guests: stock hosts have one kind of guest, Debian with Redis", ErrConfig)
	case c.Disk < leastStockDisk:
		return fmt.Errorf("%w: disks of %d MiB: stock machines need %d", ErrConfig, c.Disk, leastStockDisk)
	case s.Package != "":
		if info, err := os.Stat(s.Package); err != nil || !info.Mode().IsRegular() {
			return fmt.Errorf("%w: --package %s is not a file; \"make package\" writes one into the folder out", ErrConfig, s.Package)
		}
	}
	return nil
}

// store returns the folder with the lab's images and states. Stock machines have their own, with its own locks: their
// builds take minutes, and need not hold other labs back.
func (c *Config) store() string {
	if c.Stock != nil {
		return filepath.Join(c.Cache, "stock")
	}
	return c.Cache
}

// bootLimit returns how long one of the lab's machines may take to boot.
func (c *Config) bootLimit() time.Duration {
	if c.Stock != nil {
		return StockBootLimit
	}
	return bootLimit
}

// buildStock makes what the cache lacks of the stock machines' disks.
func (c *Config) buildStock(ctx context.Context, say func(string, ...any)) (*image.Image, []*image.Service, error) {
	o := c.images(say)
	o.Cache = c.store()
	hosts, err := image.BuildStock(ctx, o, c.Stock.xen(), int64(c.Disk)<<20)
	if err != nil {
		return nil, nil, err
	}
	guest, err := image.BuildStockGuest(ctx, o)
	return hosts, []*image.Service{guest}, err
}

// fillStockDisks gives a new stock machine its disks: those of the state that it resumes, or Debian as it was installed.
func fillStockDisks(m machine.Config, im *image.Image, from *machine.State) error {
	if from != nil {
		return copyDisks(m, from)
	}
	i := slices.IndexFunc(m.Disks, func(d machine.Disk) bool { return d.Name == m.Root })
	return copySparse(im.Root(), m.Disks[i].Path)
}

// updateAgent has a stock machine that is ready run the agent of this build. Its disk and its saved state may be older.
func updateAgent(ctx context.Context, m *machine.Machine, program string) error {
	a, err := m.Agent(ctx)
	if err != nil {
		return err
	}
	if err := pushFile(ctx, a, program, agent.Program, 0o755); err != nil {
		return err
	}
	m.Disconnect()
	return m.WaitReady(ctx, func(string) {})
}

// installPackage installs a Debian package of this computer on a stock machine.
func installPackage(ctx context.Context, a *agent.Client, file string) error {
	const place = "/root/package.deb"
	if err := pushFile(ctx, a, file, place, 0o644); err != nil {
		return err
	}
	var failure strings.Builder
	code, err := a.Exec(ctx, agent.Command{Args: []string{"sh", "-ec", "dpkg --install " + place + "; sync"}, Out: io.Discard, Err: &failure})
	if err == nil && code != 0 {
		err = fmt.Errorf("dpkg did not install %s: %s", file, strings.TrimSpace(failure.String()))
	}
	return err
}

// pushFile copies a file of this computer to a machine.
func pushFile(ctx context.Context, a *agent.Client, from, to string, mode os.FileMode) error {
	f, err := os.Open(from)
	if err != nil {
		return err
	}
	info, err := f.Stat()
	if err == nil {
		err = a.Push(ctx, to, mode, info.Size(), f)
	}
	return errors.Join(err, f.Close())
}

// volumeGroup is LVM's volume group on the disk "data" of a stock host. The host's first guest creates it.
const volumeGroup = "vg0"

// StockGuest returns a guest for stock hosts: Debian with Redis, which boots through GRUB from an LVM volume of its name.
func StockGuest(name string) Guest {
	disk := "/dev/" + volumeGroup + "/" + name
	return Guest{
		Name: name, Stock: true, Kind: PVH, Service: Redis, Memory: stockGuestMemory, Disk: disk,
		// A volume that is there keeps its data.
		Setup: fmt.Sprintf(`[ ! -e %[1]s ] || exit 0
vgs %[2]s >/dev/null 2>&1 || vgcreate %[2]s /dev/disk/by-id/virtio-data
lvcreate --yes --size %[3]dm --name %[4]s %[2]s
dd if=/dev/lab/%[5]s of=%[1]s bs=4M iflag=direct oflag=direct conv=fsync status=none
`, disk, volumeGroup, image.ServiceSize>>20, name, Redis),
	}
}

// stockConfig returns the part of a stock guest's configuration that says how it boots and what devices it has.
func (g *Guest) stockConfig() string {
	return fmt.Sprintf(`kernel = "/usr/lib/grub-xen/grub-i386-xen_pvh.bin"
disk = [ "phy:%s,xvda,w" ]
vif = [ "mac=%s,bridge=xenbr0" ]
`, g.Disk, g.MAC())
}
