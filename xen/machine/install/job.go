package install

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"holdfast/xen/machine/hostprep"
	"holdfast/xen/machine/storage"
)

const (
	systemImage = "live/filesystem.squashfs"
	// packagesMount is where the new system sees the medium's packages.
	packagesMount = "/mnt"
)

// job is an installation whose answers fit the machine.
type job struct {
	answers
	machine  *Machine
	plan     *storage.Plan
	nic      nic
	bond     []nic // empty, or nic and the others
	uefi     bool
	dom0MiB  int
	packages []string // paths in the new system

	layout storage.Layout
	out    io.Writer
}

// newJob makes every check that is possible before a disk is erased.
func (m *Machine) newJob(a answers, disks []storage.Disk) (j *job, err error) {
	j = &job{answers: a, machine: m, uefi: m.live().UEFI()}
	if j.plan, err = m.planDisks(disks, a.Disks, a.isHost()); err != nil {
		return nil, err
	}
	if j.nic, j.bond, err = a.Network.findNICs(listNICs(m.Root)); err != nil {
		return nil, err
	}
	if a.isHost() {
		if j.dom0MiB, err = m.checkHost(); err != nil {
			return nil, err
		}
	}
	if err := j.findPackages(); err != nil {
		return nil, err
	}
	return j, j.checkMedium()
}

func (j *job) findPackages() error {
	optional := []string{"holdfast-firmware", "holdfast-qemu"}
	names := []string{"holdfast-witness", "holdfast-qemu"} // or a kit would add the latter
	if j.isHost() {
		names = append([]string{"holdfast"}, optional...)
	}
	for _, name := range append(names, j.loaderPackage()) {
		files, _ := filepath.Glob(filepath.Join(j.machine.medium(), "packages", name+"_*.deb"))
		if len(files) == 0 && slices.Contains(optional, name) {
			continue
		}
		if len(files) != 1 {
			return fmt.Errorf("the installation medium has %d packages called %s instead of one", len(files), name)
		}
		j.packages = append(j.packages, filepath.Join(packagesMount, filepath.Base(files[0])))
	}
	return nil
}

func (j *job) summary() string {
	return j.describeNetwork() + j.plan.String()
}

// run installs the system. The boot loader comes last, so that only a complete system boots.
func (j *job) run(out io.Writer) (err error) {
	j.out = out
	defer func() { err = errors.Join(err, j.machine.unmountTarget()) }()
	steps := []struct {
		title string
		run   func() error
	}{
		{"Preparing the disks", j.prepareDisks},
		{"Copying the system", j.copySystem},
		{"Installing Holdfast", j.installPackages},
		{"Configuring the system", j.configure},
		{"Writing the boot menu", j.writeBootMenu},
		{"Installing the boot loader", j.installBootLoader},
	}
	for i, step := range steps {
		fmt.Fprintf(out, "[%d/%d] %s\n", i+1, len(steps), step.title)
		if err := withProgress(out, step.run); err != nil {
			return err
		}
	}
	s := j.system()
	s.Write(storage.ReceiptFile, j.Reinstall)
	return s.Err()
}

func withProgress(out io.Writer, step func() error) error {
	began, done := time.Now(), make(chan error)
	go func() { done <- step() }()
	ticker := time.NewTicker(30 * time.Second)
	defer ticker.Stop()
	for {
		select {
		case err := <-done:
			return err
		case <-ticker.C:
			fmt.Fprintf(out, "      still working after %s\n", time.Since(began).Round(time.Second))
		}
	}
}

// system returns the one that is being installed.
func (j *job) system() *hostprep.System {
	target := j.machine.target()
	return &hostprep.System{Root: target, Run: j.machine.Run.Chroot(target), Out: io.Discard}
}

func (j *job) mount(source, point string, options ...string) error {
	point = filepath.Join(j.machine.target(), point)
	if err := os.MkdirAll(point, 0o755); err != nil {
		return err
	}
	return j.machine.Run.Do("mount", append(options, source, point)...)
}

func (j *job) prepareDisks() (err error) {
	// udev would activate old arrays and logical volumes again whenever a partition reappears.
	live := j.machine.live()
	for _, rules := range []string{"64-md-raid-assembly.rules", "69-lvm.rules"} {
		live.Write("/run/udev/rules.d/"+rules, "# Turned off by the installer.\n")
	}
	live.Do("udevadm", "control", "--reload")
	if err := live.Err(); err != nil {
		return err
	}
	if j.layout, err = j.plan.Apply(j.machine.Run, j.uefi); err != nil {
		return err
	}
	// GRUB names the root file system by its UUID only if udev has seen that.
	live.Do("udevadm", "trigger", "--settle", j.layout.Root.Path)
	return live.Err()
}

func (j *job) copySystem() error {
	m := j.machine
	if err := j.mount(j.layout.Root.Path, "/", "-t", j.layout.Root.Type); err != nil {
		return err
	}
	// The default queues take 512 MiB, which a witness may not have.
	err := m.Run.Do("unsquashfs", "-force", "-no-progress", "-data-queue", "32", "-frag-queue", "32",
		"-dest", m.target(), filepath.Join(m.medium(), systemImage))
	if err != nil {
		return err
	}
	for _, dir := range []string{"/dev", "/proc", "/sys", "/run/udev"} {
		if err := j.mount(filepath.Join(m.Root, dir), dir, "--bind"); err != nil {
			return err
		}
	}
	return j.mount(filepath.Join(m.medium(), "packages"), packagesMount, "--bind")
}

func (j *job) installPackages() error {
	s := j.system()
	s.Remove(hostprep.GRUBMenu) // or GRUB's package would take the time to update it
	s.Feed(j.loaderSelections(), "debconf-set-selections")
	s.Do("dpkg", append([]string{"--install", "--force-unsafe-io"}, j.packages...)...)
	return s.Err()
}

// hideGuestVolumes limits LVM to the devices in its devices file, to which pvcreate and vgcreate add theirs. It would otherwise activate
// the volumes inside any disk or LUN that a guest is given. Without the file, LVM ignores the setting.
func hideGuestVolumes(s *hostprep.System) {
	s.Append("/etc/lvm/lvmlocal.conf", "devices {\n\tuse_devicesfile = 1\n}\n")
	s.Write("/etc/lvm/devices/system.devices", "# LVM uses only the devices in this file. vgimportdevices adds those of a volume group.\n")
}

func (j *job) configure() error {
	s := j.system()
	s.Write("/etc/fstab", "UUID="+j.layout.Root.UUID+" / ext4 errors=remount-ro 0 1\n")
	s.RecordArray(j.layout.Root)
	if j.uefi {
		s.Append("/etc/fstab", "UUID="+j.layout.EFI.UUID+" /boot/efi vfat umask=0077,nofail 0 0\n")
		s.RecordArray(j.layout.EFI)
	}
	// systemd never tries again if a slow machine misses its default of 90 s, which would leave it without its copies or its getty.
	s.Write("/etc/systemd/system.conf.d/holdfast.conf", "[Manager]\nDefaultDeviceTimeoutSec=5min\n")
	j.configureNetwork(s)
	if j.isHost() {
		s.MountCopies(j.layout.Copies)
		hideGuestVolumes(s)
		s.Append("/etc/default/xendomains", "# Shut guests down, because their memory may not fit on the system disk.\nXENDOMAINS_SAVE=\n")
	} else {
		s.Do("systemctl", "mask", "xen.service", "xendomains.service")
		s.Do("chmod", "a-x", "/etc/grub.d/20_linux_xen")
	}

	id := make([]byte, 16)
	rand.Read(id)
	s.Write("/etc/machine-id", fmt.Sprintf("%x\n", id))
	for _, kind := range []string{"ed25519", "ecdsa"} {
		s.Do("ssh-keygen", "-q", "-t", kind, "-N", "", "-C", j.Name, "-f", "/etc/ssh/ssh_host_"+kind+"_key")
	}
	if len(j.SSHKeys) > 0 {
		s.MakeFolder("/root/.ssh")
		s.WritePrivate("/root/.ssh/authorized_keys", strings.Join(j.SSHKeys, "\n")+"\n")
	}
	s.Feed("root:"+j.Password+"\n", "chpasswd")
	s.EnableSetup(j.Password)
	s.Do("systemctl", "enable", "holdfast-helper.socket")
	return s.Err()
}
