package isotest

import (
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const (
	// emulatedLimit is how long any one thing may take on an emulated server.
	emulatedLimit = 40 * time.Minute
	// serverNetwork begins the addresses of the management network.
	serverNetwork = "192.168.77."
	testerAddress = serverNetwork + "254"
)

// server is a bare machine that QEMU emulates. Unlike the lab's hosts it has no agent: a test has only its drives, its serial
// console and its power switch. All its state is in its folder, so a later run of the test can continue with it.
type server struct {
	name     string
	number   int // ends its MAC addresses and its IP address
	peer     int // the number of the server at the other end of its two direct cables, or 0
	uefi     bool
	diskGiB  []int64
	folder   string
	missing  []device // it is switched on without these
	features string   // further flags of its processor, each after a comma
	consumed int      // bytes of the console's log that expect has passed
}

func (s *server) file(kind string) string { return filepath.Join(s.folder, s.name+"-"+kind) }

func (s *server) address() string { return serverNetwork + strconv.Itoa(s.number) }

func (s *server) mac(nic int) string { return fmt.Sprintf("52:54:00:77:%02x:%02x", nic, s.number) }

func command(t *testing.T, name string, arguments ...string) {
	t.Helper()
	output, err := exec.Command(name, arguments...).CombinedOutput()
	require.NoError(t, err, "%s: %s", name, output)
}

// connectServers makes the management network, with a port for each server, unless an earlier run has left it.
func connectServers(t *testing.T, servers ...*server) {
	if _, err := net.InterfaceByName("holdfast-lan"); err == nil {
		return
	}
	addresses, err := net.InterfaceAddrs()
	require.NoError(t, err)
	require.Empty(t, addresses, `this test needs a network namespace of its own, as "make iso-test" gives it`)
	command(t, "ip", "link", "set", "lo", "up")
	command(t, "ip", "link", "add", "holdfast-lan", "up", "type", "bridge")
	command(t, "ip", "address", "add", testerAddress+"/24", "dev", "holdfast-lan")
	for _, s := range servers {
		command(t, "ip", "tuntap", "add", "port-"+s.name, "mode", "tap")
		command(t, "ip", "link", "set", "port-"+s.name, "up", "master", "holdfast-lan")
	}
}

// blank gives the server blank disks, and firmware that has no settings.
func (s *server) blank(t *testing.T) {
	for i, size := range s.diskGiB {
		disk := s.file(fmt.Sprint("disk", i))
		require.NoError(t, os.WriteFile(disk, nil, 0o600))
		require.NoError(t, os.Truncate(disk, size<<30))
	}
	if s.uefi {
		command(t, "cp", "/usr/share/OVMF/OVMF_VARS_4M.fd", s.file("variables"))
	}
}

// cdDrive returns QEMU's arguments for a virtual drive that the server boots from.
func cdDrive(image string) []string {
	return []string{"-drive", "if=none,id=medium,media=cdrom,format=raw,file=" + image,
		"-device", "virtio-scsi-pci,addr=0x18", "-device", "scsi-cd,drive=medium,bootindex=0"}
}

// usbDrive is like cdDrive, for a USB drive that the image was written to.
func usbDrive(image string) []string {
	return []string{"-drive", "if=none,id=medium,readonly=on,format=raw,file=" + image,
		"-device", "qemu-xhci,addr=0x18", "-device", "usb-storage,drive=medium,bootindex=0"}
}

// powerOn starts the server with further drives. xen/lab/machine has the reasons for the processor.
func (s *server) powerOn(t *testing.T, drives ...string) {
	arguments := []string{
		"-nodefaults", "-no-user-config", "-display", "none", "-vga", "std", "-daemonize", "-pidfile", s.file("pid"),
		"-machine", "pc,accel=tcg", "-cpu", "qemu64,+svm,+npt,-rdtscp,+ssse3,+sse4.1,+sse4.2,+popcnt,+aes,+pclmulqdq" + s.features, "-m", "4096",
		"-chardev", "socket,id=console,server=on,wait=off,path=" + s.file("console") + ",logfile=" + s.file("console.log"),
		"-serial", "chardev:console", "-monitor", "unix:" + s.file("monitor") + ",server=on,wait=off", "-device", "virtio-rng-pci",
	}
	if s.uefi {
		arguments = append(arguments, "-drive", "if=pflash,format=raw,readonly=on,file=/usr/share/OVMF/OVMF_CODE_4M.fd",
			"-drive", "if=pflash,format=raw,file="+s.file("variables"))
	}
	cables := []string{"tap,script=no,downscript=no,ifname=port-" + s.name}
	if s.peer != 0 {
		for _, link := range []nic{linkA1, linkA2} {
			cables = append(cables, fmt.Sprintf("socket,localaddr=127.0.0.1:%d,udp=127.0.0.1:%d", link.udpPort(s.number), link.udpPort(s.peer)))
		}
	}
	for i, cable := range cables {
		arguments = append(arguments, "-netdev", fmt.Sprintf("%s,id=cable%d", cable, i))
		if !slices.Contains(s.missing, device(nic(i))) {
			arguments = append(arguments, "-device", s.nicOptions(nic(i)))
		}
	}
	for i := range disk(len(s.diskGiB)) {
		if !slices.Contains(s.missing, device(i)) {
			arguments = append(arguments, "-drive", s.driveOptions(i), "-device", i.options())
		}
	}
	s.consumed = 0
	command(t, "qemu-system-x86_64", append(arguments, drives...)...)
}

// process returns the ID of the server's emulator, or 0 if the server is off. QEMU holds a lock on the file while it runs.
func (s *server) process() int {
	file, err := os.Open(s.file("pid"))
	if err != nil {
		return 0
	}
	defer file.Close()
	lock := syscall.Flock_t{Type: syscall.F_WRLCK}
	if syscall.FcntlFlock(file.Fd(), syscall.F_GETLK, &lock) != nil || lock.Type == syscall.F_UNLCK {
		return 0
	}
	return int(lock.Pid)
}

func (s *server) cutPower(t *testing.T) {
	if id := s.process(); id != 0 {
		require.NoError(t, syscall.Kill(id, syscall.SIGKILL))
	}
	s.awaitOff(t)
}

func (s *server) awaitOff(t *testing.T) {
	require.Eventually(t, func() bool { return s.process() == 0 }, emulatedLimit, time.Second, "%s is still on", s.name)
}

// expect waits until the serial console shows a match after the previous one, and returns it with its groups.
func (s *server) expect(t *testing.T, pattern string) []string {
	t.Helper()
	wanted := regexp.MustCompile(pattern)
	for deadline := time.Now().Add(emulatedLimit); ; time.Sleep(250 * time.Millisecond) {
		on := s.process() != 0
		log, err := os.ReadFile(s.file("console.log"))
		require.NoError(t, err)
		text := string(log[s.consumed:])
		if at := wanted.FindStringIndex(text); at != nil {
			s.consumed += at[1]
			return wanted.FindStringSubmatch(text)
		}
		require.True(t, on && time.Now().Before(deadline), "%s did not show %s:\n%s", s.name, pattern, text[max(0, len(text)-3000):])
	}
}

// enter types a line on the serial console, and waits for the reply. It types at a person's pace, because Xen drops what its
// small input buffer cannot hold.
func (s *server) enter(t *testing.T, line, reply string) []string {
	t.Helper()
	log, err := os.Stat(s.file("console.log"))
	require.NoError(t, err)
	s.consumed = int(log.Size())
	console, err := net.Dial("unix", s.file("console"))
	require.NoError(t, err)
	defer console.Close()
	go io.Copy(io.Discard, console) // the log has it all
	for _, key := range []byte(line + "\r") {
		_, err := console.Write([]byte{key})
		require.NoError(t, err)
		time.Sleep(20 * time.Millisecond)
	}
	return s.expect(t, reply)
}

// shell runs a command as root on the serial console, and returns its output.
func (s *server) shell(t *testing.T, line string) string {
	t.Helper()
	if s.enter(t, "", `login: |~# `)[0] == "login: " {
		s.enter(t, "root", "Password: ")
		s.enter(t, installedPassword, "~# ")
	}
	reply := s.enter(t, `echo "<"output">"; `+line+`; echo "<exit $?>"`, `(?s)<output>(.*)<exit (\d+)>`)
	require.Equal(t, "0", reply[2], "%s: %s: %s", s.name, line, reply[1])
	return strings.TrimSpace(strings.ReplaceAll(reply[1], "\r", ""))
}
