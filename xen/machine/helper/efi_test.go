//go:build linux

package helper

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// efiHost has a mirrored EFI partition, and an update of GRUB whose script records the state in which it finds that.
type efiHost struct {
	*fixture
	steps    []string
	damaged  bool // the FAT has errors
	hopeless bool // fsck.fat cannot correct them
}

const (
	efiMounted = "/dev/md2 /boot/efi vfat rw 0 0\n"
	efiAction  = "/sys/block/md2/md/sync_action"
)

func newEFIHost(t *testing.T) *efiHost {
	h := &efiHost{fixture: newDebian(t, deb{name: "grub-efi-amd64", version: "1"}, deb{name: "tool", version: "1"}), damaged: true}
	h.write("/etc/fstab", "UUID=1234-5678 /boot/efi vfat umask=0077,nofail 0 0\n")
	h.write("/proc/mounts", efiMounted)
	for _, array := range []string{"md2", "md4"} {
		for name, text := range map[string]string{
			"array_state": "clean", "sync_action": "idle", "dev-a/state": "in_sync", "dev-a/block": "", "dev-b/state": "in_sync", "dev-b/block": "",
		} {
			h.write("/sys/block/"+array+"/md/"+name, text)
		}
	}
	h.fake("umount", func([]string) error { h.write("/proc/mounts", ""); return nil })
	h.fake("mount", func([]string) error { h.write("/proc/mounts", efiMounted); return nil })
	h.fake("mdadm", func([]string) error {
		require.Equal(t, "repair", h.Read(efiAction))
		h.write(efiAction, "idle")
		return nil
	})
	h.fake("fsck.fat", func(args []string) error {
		if !h.damaged {
			return nil
		}
		h.damaged = h.hopeless || args[0] != "-a"
		return failure(1, "FATs differ")
	})
	h.offer("trixie", deb{name: "grub-efi-amd64", version: "2", postinst: `cat "$DPKG_ROOT/proc/mounts" "$DPKG_ROOT/steps" >"$DPKG_ROOT/found"`})
	return h
}

func (h *efiHost) fake(name string, run func(args []string) error) {
	h.programs[name] = func(_ string, args []string) (string, error) {
		h.steps = append(h.steps, name+" "+strings.Join(args, " "))
		h.write("/steps", strings.Join(h.steps, "; "))
		return "", run(args)
	}
}

const efiRepairSteps = "umount /boot/efi; mdadm --wait /dev/md2; fsck.fat -a /dev/md2; fsck.fat -n /dev/md2; mount /boot/efi"

func TestEFIMirrorIsRepairedBeforeGRUBIsUpdated(t *testing.T) {
	h := newEFIHost(t)
	h.write("/sys/block/md4/md/sync_action", "check")
	h.refused("md4 is busy", download, "")
	h.write("/sys/block/md4/md/sync_action", "idle")
	h.done(download, "")
	require.Empty(t, h.steps)
	h.done(install, "")
	require.Equal(t, efiMounted+efiRepairSteps, h.Read("/found"))

	h.steps = nil
	h.write("/sys/block/md4/md/sync_action", "check")
	h.offer("trixie", deb{name: "tool", version: "2"})
	h.done(download, "")
	h.done(install, "")
	require.Empty(t, h.steps, "other updates leave the partition alone")
}

func TestGRUBIsNotUpdatedOnADamagedEFIPartition(t *testing.T) {
	h := newEFIHost(t)
	h.done(download, "")
	fails := func(why string) {
		require.Contains(t, h.ask(install, "").Error, why)
		require.Contains(t, h.packages(), "grub-efi-amd64=1")
		require.Equal(t, efiMounted, h.Read("/proc/mounts"))
	}
	h.hopeless = true
	fails("EFI partition is damaged")

	h.steps = nil
	h.fake("mdadm", func([]string) error { return failure(124, "") })
	fails("the repair has not ended")
	require.NotContains(t, h.Read("/steps"), "fsck.fat")
}

func TestEFIRepairIsRepeatedAfterAnInterruption(t *testing.T) {
	h := newEFIHost(t)
	h.done(download, "")
	h.write("/proc/mounts", "")
	h.done(install, "")
	require.Equal(t, efiMounted+"mount /boot/efi; "+efiRepairSteps, h.Read("/found"))
}

func TestEFIPartitionWithOneHalfIsOnlyChecked(t *testing.T) {
	h := newEFIHost(t)
	h.write("/sys/block/md2/md/dev-b/state", "faulty")
	h.done(download, "")
	h.done(install, "")
	require.Equal(t, efiMounted+strings.Replace(efiRepairSteps, "mdadm --wait /dev/md2; ", "", 1), h.Read("/found"))
}
