package hostprep

import (
	"errors"
	"fmt"
	"strings"
)

const (
	// GRUBMenu is the file that update-grub writes.
	GRUBMenu = "/boot/grub/grub.cfg"
	// dom0File is read after xen.cfg, in which administrators set Xen's options.
	dom0File = "/etc/default/grub.d/zz-holdfast-dom0.cfg"
	xlFile   = "/etc/xen/xl.conf"
	// secureBootVariable has four bytes of attributes, and then the value.
	secureBootVariable = "/sys/firmware/efi/efivars/SecureBoot-8be4df61-93ca-11d2-aa0d-00e098032b8c"
)

// UEFI reports whether the running system was booted by UEFI.
func (s *System) UEFI() bool { return s.exists("/sys/firmware/efi") }

// CheckSecureBoot fails if the firmware of the running system would refuse to boot Xen.
func (s *System) CheckSecureBoot() error {
	if value := s.Read(secureBootVariable); len(value) == 5 && value[4] == 1 {
		return errors.New("this machine has Secure Boot on, and would not boot afterwards. Turn Secure Boot off in the firmware's settings")
	}
	return nil
}

// Dom0MiB returns the memory for dom0 on the machine of the running system: an eighth of it, between 1 and 8 GiB. The upper limit
// gives checkpoints their largest default budget.
func (s *System) Dom0MiB() (int, error) {
	const step, least, most = 512, 1024, 8192
	total, err := s.memoryMiB()
	if err != nil {
		return 0, fmt.Errorf("find the size of the memory: %w", err)
	}
	if total < least+step {
		return 0, fmt.Errorf("this machine has %d MiB of memory, and a host needs at least 2 GiB", total)
	}
	rounded := (total/8 + step - 1) / step * step
	return min(max(rounded, least), most), nil
}

func (s *System) memoryMiB() (total int, err error) {
	if !strings.Contains(s.Read("/proc/xen/capabilities"), "control_d") {
		_, err = fmt.Sscanf(s.Read("/proc/meminfo"), "MemTotal: %d kB", &total)
		return total >> 10, err
	}
	output, err := s.Run("", "xl", "info", "total_memory") // dom0 sees only its own share
	if err != nil {
		return 0, err
	}
	_, err = fmt.Sscan(output, &total)
	return total, err
}

// FixDom0Memory gives dom0 a fixed amount of memory, unless it has one. The caller runs update-grub.
func (s *System) FixDom0Memory(mib int) {
	if !s.sets("dom0_mem=", append(s.glob("/etc/default/grub.d/*.cfg"), "/etc/default/grub")...) {
		s.Write(dom0File, fmt.Sprintf("GRUB_CMDLINE_XEN=\"$GRUB_CMDLINE_XEN dom0_mem=%dM,max:%[1]dM\"\n", mib))
	}
	switch {
	case !s.sets(`autoballoon\s*=`, xlFile):
		s.Append(xlFile, "autoballoon=\"off\"\n")
	case !s.sets(`autoballoon\s*=\s*["']?(off|auto|0)`, xlFile):
		s.say("Note: %s turns autoballoon on, which delays failovers. Set it to \"off\".", xlFile)
	}
}
