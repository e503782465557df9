package isotest

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

const installedPassword = "correct horse battery"

const (
	installationEnded = `Installation (complete|failed).*\n`
	separateDisks     = "disks.system = [\"disk0\"]\ndisks.copies = [\"disk1\"]\n"

	// The options fit Xen and Linux to the emulator, as in xen/lab/machine.
	answerFile = `role = "host"
name = %q
password = %q
network.nic = %q
network.address = "%s/24"
serial-console = "ttyS0"
finish = "poweroff"
xen-options = "loglvl=warning guest_loglvl=warning sched_ratelimit_us=20000 timer_slop=10000000 spec-ctrl=no,eager-fpu bootscrub=0"
kernel-options = "quiet tsc=nowatchdog mitigations=off norandmaps init_on_alloc=0 lsm=capability audit=0 nowatchdog cryptomgr.notests systemd.default_device_timeout_sec=900 systemd.default_timeout_start_sec=900"
`
)

// bootInstaller boots a host from the medium, with an answer file that has further lines.
func (s *server) bootInstaller(t *testing.T, medium []string, lines string) {
	file, disc := filepath.Join(t.TempDir(), "holdfast-answers.toml"), s.file("answers.iso")
	require.NoError(t, os.WriteFile(file, []byte(fmt.Sprintf(answerFile, s.name, installedPassword, s.mac(0), s.address())+lines), 0o600))
	command(t, "xorriso", "-as", "mkisofs", "-r", "-V", "HF_ANSWERS", "-o", disc, file)
	s.powerOn(t, append(medium, "-drive", "if=none,id=answers,media=cdrom,format=raw,file="+disc,
		"-device", "virtio-scsi-pci,id=second,addr=0x19", "-device", "scsi-cd,bus=second.0,drive=answers")...)
}

func (s *server) installUnattended(t *testing.T, medium []string, lines string) {
	s.bootInstaller(t, medium, lines)
	s.awaitInstallation(t)
}

func (s *server) awaitInstallation(t *testing.T) {
	require.Contains(t, s.expect(t, installationEnded)[0], "complete")
	s.awaitOff(t)
}

// firstBoot boots an installed server. It makes the one change that hardware does not need: an emulated machine stalls for longer
// than a daemon waits by default.
func (s *server) firstBoot(t *testing.T) {
	s.powerOn(t)
	s.expect(t, "open https://"+s.address()+":9471/")
	s.shell(t, `printf 'patience = 15\n[disks]\ntimeout-seconds = 120\n' >/etc/holdfast/holdfast.toml`)
	s.enter(t, "exit", "login: ")
}
