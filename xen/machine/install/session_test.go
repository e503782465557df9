package install

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/xen/machine/hostprep"
	"holdfast/xen/machine/program"
	"holdfast/xen/machine/storage"
	"holdfast/xen/machine/storage/storagetest"
)

type files = storagetest.Files

// testMachine has real disks, and a medium whose system has no programs. So those are recorded, and GRUB's are modelled.
type testMachine struct {
	Machine
	t      *testing.T
	disks  []string
	broken string // a program that fails

	mu  sync.Mutex
	ran string
}

func newMachine(t *testing.T, sizesGiB ...int64) *testMachine {
	m := &testMachine{t: t}
	for _, size := range sizesGiB {
		m.disks = append(m.disks, storagetest.NewDisk(t, size))
	}
	storagetest.Need(t, "mksquashfs", "unsquashfs")
	m.Machine = Machine{
		Root: t.TempDir(), Run: m.run, Uninterrupted: func(work func()) { work() },
		Drives: func(program.Runner) ([]string, error) { return m.disks, nil },
	}
	files{"/proc/meminfo": "MemTotal: 4000000 kB", "/dev/null": ""}.WriteTo(t, m.Root)
	for i := range 2 {
		nic := files{"/type": "1", "/device": "", "/address": fmt.Sprint("02:00:00:00:00:a", i), "/carrier": fmt.Sprint(i)}
		nic.WriteTo(t, fmt.Sprint(m.Root, "/sys/class/net/eno", i))
	}
	files{
		"/packages/holdfast_1.deb": "", "/packages/holdfast-witness_1.deb": "", "/packages/holdfast-firmware_1.deb": "",
		"/packages/grub-pc_1.deb": "", "/live/system/etc/debian_version": "13",
	}.WriteTo(t, m.medium())
	storagetest.Run(t, "mksquashfs", m.medium()+"/live/system", filepath.Join(m.medium(), systemImage), "-mem", "64M")
	return m
}

const updateGRUB = `cd "$0"; for file in etc/default/grub.d/*.cfg; do . "./$file"; done; mkdir -p boot/grub
echo "root=$(head -1 etc/fstab)
xen$GRUB_CMDLINE_XEN
dom0$GRUB_CMDLINE_LINUX_XEN_REPLACE
linux$GRUB_CMDLINE_LINUX" >boot/grub/grub.cfg`

func (m *testMachine) run(input, name string, args ...string) (string, error) {
	recorded := name == "chroot" || name == "systemctl" || name == "ip" || name == "udevadm" && args[0] != "settle"
	if name == "chroot" {
		name, args = args[1], args[2:]
	}
	switch {
	case name == m.broken:
		return "", errors.New("power cut")
	case name == "update-grub":
		return program.Exec("", "sh", "-ec", updateGRUB, m.target())
	case name == "grub-install":
		return program.Exec("GRUB", "dd", "conv=fsync", "of="+args[1])
	case !recorded:
		return program.Exec(input, name, args...)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.ran += name + " " + strings.Join(args, " ") + "\n" + input
	return "", nil
}

func (m *testMachine) serve(input io.Reader) (string, error) {
	var screen strings.Builder
	echo := func(on bool) { fmt.Fprintf(&screen, "<echo %t>", on) }
	err := m.Serve(Console{In: bufio.NewReader(input), Out: &screen, Echo: echo, Serial: "ttyS1,57600"})
	return screen.String(), err
}

// boot starts the live system anew, and types lines until they run out.
func (m *testMachine) boot(typed ...string) string {
	require.NoError(m.t, os.RemoveAll(m.sharedDir()))
	screen, err := m.serve(strings.NewReader(lines("%s", typed)))
	if !errors.Is(err, errNoInput) {
		require.NoError(m.t, err, screen)
	}
	return screen
}

// putAnswers writes an answer file to the last disk, as Notepad would. It installs on the first disk.
func (m *testMachine) putAnswers(keys string) {
	text := fmt.Sprintf("\ufeff%s\nname = 'a'\npassword = '%s'\ndisks.system = ['%s']\n", keys, goodPassword, m.disks[0]) +
		"network = {nic = '02-00-00-00-00-A0', address = 'dhcp'}\n"
	drive := m.disks[len(m.disks)-1]
	storagetest.Run(m.t, "mkfs.ext4", "-F", "-L", storage.AnswerLabel, drive)
	files{"/" + answerFile: strings.ReplaceAll(text, "\n", "\r\n")}.Store(m.t, drive)
}

func (m *testMachine) bootable() bool {
	return storagetest.Run(m.t, "head", "-c4", m.disks[0]) == "GRUB"
}

func (m *testMachine) installed() files { return storagetest.Load(m.t, m.disks[0]+"p3") }

const (
	goodPassword = "correct horse"
	complete     = "Installation complete"
	sshKey       = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIOMqqnkVzrm0SdG6UOoqKLsabgH5C9okWi0dh2l9GKJl"
)

var patients = files{"/db/marks": "", "/db/data": "patients"}

func TestTypedInstallationAndReinstallation(t *testing.T) {
	m := newMachine(t, 6, 8)
	defaults := []string{"", "", "", "", "10.0.0.11/24 10.0.0.1", "b\ba", goodPassword, goodPassword, "erase", ""}
	screen := m.boot(defaults...)
	require.Contains(t, screen, complete)
	assert.Contains(t, screen, "<echo false>Password: Password again: <echo true>")
	assert.True(t, m.bootable())
	system := m.installed()
	for file, want := range (files{
		"/etc/debian_version":                    "13",
		"/etc/lvm/lvmlocal.conf":                 "use_devicesfile = 1",
		"/etc/lvm/devices/system.devices":        "# LVM uses only",
		"/etc/hosts":                             "127.0.1.1 a\n",
		"/etc/holdfast/setup-password":           "$argon2id$",
		"/etc/chrony/sources.d/holdfast.sources": "server 10.0.0.1 iburst",
		"/var/lib/holdfast/copies-mounted":       "/var/lib/holdfast/disks",
		hostprep.InterfacesFile:                  "xenbr0 inet static\n\taddress 10.0.0.11/24\n\tgateway 10.0.0.1\n\tbridge_ports eno1",
		hostprep.GRUBMenu:                        "xen dom0_mem=1024M,max:1024M ucode=scan dom0_max_vcpus=1-16 com2=57600,8n1 console=com2,vga\ndom0 console=tty0 console=hvc0\n",
	}) {
		assert.Contains(t, system[file], want)
	}
	for _, want := range []string{"holdfast_1.deb /mnt/holdfast-firmware_1.deb /mnt/grub-pc", "root:" + goodPassword, "enable holdfast-setup", "reboot"} {
		assert.Contains(t, m.ran, want)
	}

	patients.Store(t, m.disks[1]+"p4")
	screen = m.boot("witness", m.disks[1], m.disks[1]+"!", "eno7", "", "10.0.0.11", "dhcp", "w",
		"short", goodPassword, "another", goodPassword, goodPassword, "erase", "", "no")
	assert.Equal(t, 7, strings.Count(screen, "Not accepted"), screen)
	assert.Contains(t, screen, `Type "destroy loop`)
	assert.Contains(t, screen, "Nothing was changed")

	assert.Regexp(t, `KEEP .* Holdfast's copies of db(?s:.*)`+complete, m.boot(defaults...))
	assert.Equal(t, patients, storagetest.Load(t, m.disks[1]+"p4"))
	_, copiesLine, _ := strings.Cut(system["/etc/fstab"], "\n")
	assert.Contains(t, copiesLine, "xfs")
	assert.Contains(t, m.installed()["/etc/fstab"], copiesLine)
}

func TestUnattendedWitnessOnTwoConsoles(t *testing.T) {
	m := newMachine(t, 6, 1)
	m.putAnswers("role = 'witness'\nfinish = 'poweroff'\nserial-console = 'ttyS0'\nkernel-options = 'nomodeset'\nssh-keys = ['" + sshKey + "']")
	var consoles sync.WaitGroup
	for range 2 {
		consoles.Go(func() {
			screen, _ := m.serve(strings.NewReader(""))
			assert.Equal(t, 1, strings.Count(screen, "[6/6]"), screen)
			assert.Contains(t, screen, complete)
		})
	}
	consoles.Wait()
	assert.Equal(t, 1, strings.Count(m.ran, "/mnt/holdfast-witness_1.deb /mnt/grub-pc"))
	assert.Contains(t, m.ran, "systemctl poweroff")
	assert.Contains(t, m.ran, "chmod a-x /etc/grub.d/20_linux_xen")
	system := m.installed()
	assert.Contains(t, system[hostprep.GRUBMenu], "linux nomodeset console=tty0 console=ttyS0,115200")
	assert.Contains(t, system[hostprep.InterfacesFile], "iface eno0 inet dhcp")
	assert.Equal(t, sshKey+"\n", system["/root/.ssh/authorized_keys"])
	assert.NoFileExists(t, m.disks[0]+"p4")
}

func TestAnswerFileIsUsedUntilItHasSucceeded(t *testing.T) {
	m := newMachine(t, 8, 1)
	m.putAnswers("rolle = 'host'")
	screen := m.boot("host", m.disks[1])
	assert.Contains(t, screen, `unknown key "rolle"`)
	assert.Contains(t, screen, "cannot be used: it has the answer file")
	m.putAnswers("role = 'host'")
	require.Contains(t, m.boot(), complete)
	assert.Contains(t, m.boot(), "already installed")
	patients.Store(t, m.disks[0]+"p4")

	m.putAnswers("role = 'host'\nreinstall = 'Monday'")
	for _, m.broken = range []string{"mkfs.ext4", "unsquashfs", "dpkg", "update-grub", "sync"} {
		require.Contains(t, m.boot(), "Installation failed: power cut", m.broken)
		assert.False(t, m.bootable(), m.broken)
	}
	m.broken = ""
	require.Contains(t, m.boot(), complete)
	assert.Contains(t, m.boot(), "already installed")
	assert.True(t, m.bootable())
	assert.Equal(t, patients, storagetest.Load(t, m.disks[0]+"p4"))
}

func TestOldAnswerFileDoesNotDestroyNewCopies(t *testing.T) {
	m := newMachine(t, 6, 2, 1)
	storagetest.Run(t, "mkfs.ext4", m.disks[1])
	files{"/claims.json": "damaged"}.Store(t, m.disks[1])
	m.putAnswers(fmt.Sprintf("role = 'host'\ndisks.copies = ['%s']\ndisks.destroy = ['%[1]s']", m.disks[1]))
	require.Contains(t, m.boot(), complete)
	patients.Store(t, m.disks[1]+"p4")

	storagetest.Run(t, "wipefs", "--all", m.disks[0]+"p3") // the system is lost, and the machine boots the forgotten medium
	assert.Regexp(t, `KEEP .* Holdfast's copies of db(?s:.*)`+complete, m.boot())
	assert.Equal(t, patients, storagetest.Load(t, m.disks[1]+"p4"))
}

// meanwhile is an empty input that does something when it is read.
type meanwhile func()

func (f meanwhile) Read([]byte) (int, error) {
	f()
	return 0, io.EOF
}

func TestConfirmationIsForWhatWasShown(t *testing.T) {
	m := newMachine(t, 6)
	typed := lines("%s", []string{"witness", m.disks[0], "", "dhcp", "w", goodPassword, goodPassword})
	confirmAfter := func(change meanwhile) (string, error) {
		return m.serve(io.MultiReader(strings.NewReader(typed), change, strings.NewReader("erase\n\n")))
	}
	_, err := confirmAfter(func() { storagetest.Run(t, "mkfs.ext4", m.disks[0]) })
	require.ErrorContains(t, err, "the disks have changed")

	screen, err := confirmAfter(func() {
		_, err := confirmAfter(func() {})
		require.NoError(t, err)
	})
	require.NoError(t, err)
	assert.Contains(t, screen, "Another console")
	assert.Equal(t, 1, strings.Count(m.ran, "chpasswd"))
}

func TestRefusedMachines(t *testing.T) {
	m := testMachine{Machine: Machine{Root: t.TempDir()}}
	_, err := m.serve(strings.NewReader(""))
	assert.ErrorContains(t, err, "not booted from")
	files{
		"/run/live/medium/file": "",
		"/sys/firmware/efi/efivars/SecureBoot-8be4df61-93ca-11d2-aa0d-00e098032b8c": "\x06\x00\x00\x00\x01",
	}.WriteTo(t, m.Root)
	_, err = m.serve(strings.NewReader(""))
	assert.ErrorContains(t, err, "Turn Secure Boot off")
}
