package install

import (
	"cmp"
	"fmt"
	"strings"

	"holdfast/xen/machine/hostprep"
	"holdfast/xen/machine/storage"
)

func (j *job) loaderPackage() string {
	if j.uefi {
		return "grub-efi-amd64"
	}
	return "grub-pc"
}

// loaderSelections returns the answers for debconf with which an upgrade of GRUB repeats what installBootLoader does.
func (j *job) loaderSelections() string {
	if j.uefi {
		return "grub-efi-amd64 grub2/force_efi_extra_removable boolean true\ngrub-efi-amd64 grub2/update_nvram boolean false\n"
	}
	var disks []string
	for _, disk := range j.layout.SystemDisks {
		disks = append(disks, storage.StablePath(j.machine.Root, disk))
	}
	return "grub-pc grub-pc/install_devices multiselect " + strings.Join(disks, ", ") + "\n"
}

// grubSettings returns a script for /etc/default/grub.d. systemd starts a getty on each console of the kernel.
func (j *job) grubSettings() string {
	settings := []string{"GRUB_TIMEOUT=2", "GRUB_DISABLE_RECOVERY=true"}
	extend := func(variable, options string) {
		if options != "" {
			settings = append(settings, fmt.Sprintf(`%s="$%[1]s %s"`, variable, options))
		}
	}
	if j.isHost() {
		extend("GRUB_CMDLINE_XEN", "ucode=scan") // dom0 cannot load the microcode in its initramfs
		// Each of dom0's vCPUs costs memory, and by default it gets one for every thread of the machine. This range is an upper limit.
		if !strings.Contains(j.XenOptions, "dom0_max_vcpus=") {
			extend("GRUB_CMDLINE_XEN", "dom0_max_vcpus=1-16")
		}
	} else {
		settings = append(settings, "GRUB_DEFAULT=0") // xen.cfg has chosen Xen
	}
	extend("GRUB_CMDLINE_LINUX", j.KernelOptions)
	if port := serialPort.FindStringSubmatch(j.SerialConsole); port != nil {
		unit, speed := port[1][0]-'0', cmp.Or(port[2], "115200")
		settings = append(settings,
			`GRUB_TERMINAL="console serial"`,
			fmt.Sprintf(`GRUB_SERIAL_COMMAND="serial --unit=%d --speed=%s"`, unit, speed),
			`GRUB_CMDLINE_LINUX_XEN_REPLACE="$GRUB_CMDLINE_LINUX console=tty0 console=hvc0"`)
		extend("GRUB_CMDLINE_LINUX", fmt.Sprintf("console=tty0 console=ttyS%d,%s", unit, speed))
		extend("GRUB_CMDLINE_XEN", fmt.Sprintf("com%d=%s,8n1 console=com%[1]d,vga", unit+1, speed))
	}
	extend("GRUB_CMDLINE_XEN", j.XenOptions)
	return lines("%s", settings)
}

func (j *job) writeBootMenu() error {
	s := j.system()
	// It is read last, so that the operator's options override Holdfast's.
	s.Write("/etc/default/grub.d/zz-holdfast-installer.cfg", j.grubSettings())
	if j.isHost() {
		// This yields to a dom0_mem in that file. Xen would combine the two, and keep Holdfast's maximum.
		s.FixDom0Memory(j.dom0MiB)
	}
	s.Do("update-grub")
	menu := s.Read(hostprep.GRUBMenu)
	if err := s.Err(); err != nil {
		return err
	}
	needed := []string{"root=UUID=" + j.layout.Root.UUID}
	if j.isHost() {
		needed = append(needed, "dom0_mem=")
	}
	for _, option := range needed {
		if !strings.Contains(menu, option) {
			return fmt.Errorf("update-grub has written no entry with %s", option)
		}
	}
	return nil
}

func (j *job) installBootLoader() error {
	s := j.system()
	s.Do("sync", "--file-system", "/")
	if !j.uefi {
		for _, disk := range j.layout.SystemDisks {
			s.Do("grub-install", "--target=i386-pc", disk)
		}
		s.Do("sync", "--file-system", "/")
		return s.Err()
	}
	if err := j.mount(j.layout.EFI.Path, "/boot/efi", "-t", j.layout.EFI.Type); err != nil {
		return err
	}
	// GRUB cannot register a mirror with the firmware. The removable path also serves a firmware that loses its entries.
	s.Do("grub-install", "--target=x86_64-efi", "--bootloader-id=debian", "--no-nvram", "--force-extra-removable")
	s.Do("sync", "--file-system", "/", "/boot/efi")
	if s.Err() == nil {
		j.registerWithFirmware()
	}
	return s.Err()
}

func (j *job) registerWithFirmware() {
	const label = "Holdfast"
	run := j.machine.Run
	_ = run.Do("efibootmgr", "--delete-bootnum", "--label", label) // only a reinstallation finds any
	for _, disk := range j.layout.SystemDisks {
		err := run.Do("efibootmgr", "--create", "--disk", disk, "--part", fmt.Sprint(storage.EFIPartition),
			"--label", label, "--loader", `\EFI\debian\grubx64.efi`)
		if err != nil {
			fmt.Fprintf(j.out, "The firmware has refused a boot entry, so choose %s in its boot order: %v\n", disk, err)
		}
	}
}
