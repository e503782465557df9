package isotest

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// shellSite is two installed hosts that are operated over SSH. Their witness runs on this machine, which saves an emulator.
type shellSite struct {
	image, folder string
	a, b          *server
}

func newShellSite(image, folder string) shellSite {
	return shellSite{
		image: image, folder: folder,
		a: &server{name: "a", number: 1, peer: 2, folder: folder, diskGiB: []int64{8, 20}},
		b: &server{name: "b", number: 2, peer: 1, folder: folder, diskGiB: []int64{8, 20}},
	}
}

func (s shellSite) file(name string) string { return filepath.Join(s.folder, name) }

// onBoth takes a step on both hosts at once. A failure ends the goroutine of that host, and the test once the other has finished.
func (s shellSite) onBoth(t *testing.T, step func(*testing.T, *server)) {
	var steps sync.WaitGroup
	for _, host := range []*server{s.a, s.b} {
		steps.Go(func() { step(t, host) })
	}
	steps.Wait()
	if t.Failed() {
		t.FailNow()
	}
}

// ssh returns a command that runs a script as root. Commands share a connection, because an emulated log-in takes seconds.
func (s *server) ssh(ctx context.Context, script string) *exec.Cmd {
	return exec.CommandContext(ctx, "ssh", "-F", "none", "-i", s.file("key"), "-o", "IdentitiesOnly=yes", "-o", "BatchMode=yes",
		"-o", "StrictHostKeyChecking=accept-new", "-o", "UserKnownHostsFile="+s.file("known-hosts"), "-o", "LogLevel=error",
		"-o", "ControlMaster=auto", "-o", "ControlPersist=5m", "-o", "ControlPath="+s.file(fmt.Sprint("ssh", s.process())),
		"root@"+s.address(), "set -e -o pipefail; "+script)
}

// run runs a script that must succeed, and returns its output.
func (s *server) run(t *testing.T, script string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), emulatedLimit)
	defer cancel()
	began := time.Now()
	output, err := s.ssh(ctx, script).CombinedOutput()
	t.Logf("%s$ %s (%.1f s)\n%s", s.name, script, time.Since(began).Seconds(), output)
	require.NoError(t, err)
	return string(output)
}

// await repeats a script until it succeeds.
func (s *server) await(t *testing.T, script string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), emulatedLimit)
	defer cancel()
	for s.ssh(ctx, script).Run() != nil {
		require.NoError(t, ctx.Err(), "%s: %s", s.name, script)
		time.Sleep(10 * time.Second)
	}
}

func (s shellSite) install(t *testing.T) {
	s.onBoth(t, func(t *testing.T, host *server) { host.installWithKey(t, s.image, separateDisks) })
}

// installWithKey installs on blank disks, which lines of the answer file name, and lets root log in with a new SSH key.
func (s *server) installWithKey(t *testing.T, image, disks string) {
	command(t, "rm", "-f", s.file("key"), s.file("known-hosts"))
	command(t, "ssh-keygen", "-t", "ed25519", "-N", "", "-f", s.file("key"))
	key, err := os.ReadFile(s.file("key.pub"))
	require.NoError(t, err)
	s.blank(t)
	s.installUnattended(t, cdDrive(image), disks+fmt.Sprintf("ssh-keys = [%q]\n", strings.TrimSpace(string(key))))
}

// configureLink gives the NIC with a MAC address an IP address, also after a reboot.
const configureLink = `nic=$(ip -brief link | awk '/%s/ {print $1}')
printf 'auto %%s\niface %%s inet static\naddress %s/24\n' $nic $nic >/etc/network/interfaces.d/$nic
ifup $nic`

func (s *server) linkAddress(link int) string { return fmt.Sprintf("10.77.%d.%d", link, s.number) }

func (s *server) addressFlags() string {
	return fmt.Sprintf(" --management %s --a1 %s --a2 %s", s.address(), s.linkAddress(1), s.linkAddress(2))
}

// fitEmulator lets an emulated host carry a database. Without PCLMULQDQ the daemon encrypts with ChaCha20, which is cheaper to
// emulate, and the journal need not store the kernel's message for each disk request that takes a second. With the modules
// loaded early, and fewer NBD devices for udev to examine, the first guest boots within the time limits of xl.
const fitEmulator = `sed -i 's/^patience.*/patience = 40/' /etc/holdfast/holdfast.toml
mkdir -p /etc/systemd/system/holdfastd.service.d
printf '[Service]\nEnvironment=GODEBUG=cpu.pclmulqdq=off\nWatchdogSec=300\n' >/etc/systemd/system/holdfastd.service.d/emulation.conf
echo ReadKMsg=no >>/etc/systemd/journald.conf
echo options nbd max_part=0 nbds_max=4 >/etc/modprobe.d/emulation.conf
modprobe -a $(printf '%s\n' nbd tun xen-blkback xen-netback | tee /etc/modules-load.d/emulation.conf)
sed -i s/nofail/nofail,x-systemd.device-timeout=180/ /etc/fstab
systemctl mask --no-reload user@.service {apt-daily,apt-daily-upgrade,man-db,fstrim}.timer
systemctl daemon-reload
systemctl try-restart systemd-journald holdfastd`

func (s shellSite) firstBoot(t *testing.T) {
	s.onBoth(t, func(t *testing.T, host *server) {
		host.firstBoot(t)
		host.await(t, "true")
		host.run(t, fitEmulator)
		require.Contains(t, host.run(t, "xfs_info /var/lib/holdfast/disks"), "reflink=1")
		for link := 1; link <= 2; link++ {
			host.run(t, fmt.Sprintf(configureLink, host.mac(link), host.linkAddress(link)))
		}
	})
}

func (s shellSite) createPool(t *testing.T) {
	tokens := regexp.MustCompile(`hf1-\S+`).FindAllString(s.a.run(t, "holdfast init plant"+s.a.addressFlags()), -1)
	require.Len(t, tokens, 2)
	s.b.run(t, "holdfast join "+tokens[0]+s.b.addressFlags())
	s.joinWitness(t, tokens[1])
	s.a.await(t, "holdfast status")
}

// extractPackage copies a package out of the image, and returns its path.
func (s shellSite) extractPackage(t *testing.T, name string) string {
	unpacked := t.TempDir()
	command(t, "xorriso", "-osirrox", "on", "-indev", s.image, "-extract_l", "/packages", unpacked, "/packages/"+name+"_*")
	packages, err := filepath.Glob(filepath.Join(unpacked, "*.deb"))
	require.NoError(t, err)
	require.Len(t, packages, 1)
	return packages[0]
}

func (s shellSite) witnessFlags() []string {
	return []string{"--config", s.file("w/holdfast.toml"), "--state", s.file("w/state"), "--run", s.file("w/run")}
}

// startWitness starts the daemon of the image's package for witnesses.
func (s shellSite) startWitness(t *testing.T) {
	command(t, "dpkg-deb", "--extract", s.extractPackage(t, "holdfast-witness"), s.file("w"))
	start := []string{"--start", "--background", "--make-pidfile", "--pidfile", s.file("w-pid"), "--output", s.file("w.log"),
		"--exec", s.file("w/usr/sbin/holdfastd"), "--"}
	command(t, "/sbin/start-stop-daemon", append(start, s.witnessFlags()...)...)
}

func (s shellSite) stopWitness(t *testing.T) {
	command(t, "/sbin/start-stop-daemon", "--stop", "--oknodo", "--retry", "30", "--pidfile", s.file("w-pid"), "--name", "holdfastd")
}

func (s shellSite) joinWitness(t *testing.T, token string) {
	require.NoError(t, os.RemoveAll(s.file("w")))
	require.NoError(t, os.Mkdir(s.file("w"), 0o700))
	require.NoError(t, os.WriteFile(s.file("w/holdfast.toml"), []byte("patience = 40\n"), 0o600))
	s.startWitness(t)
	// An empty /run keeps join from enabling a service in this machine's systemd.
	join := []string{"--mount", "sh", "-ec", `mount -t tmpfs tmpfs /run; exec "$0" "$@"`,
		s.file("w/usr/bin/holdfast"), "join", token, "--name", "w", "--management", testerAddress}
	command(t, "unshare", append(join, s.witnessFlags()...)...)
}

// download puts files of this machine into root's home folder. HTTP is much cheaper to emulate than SSH.
func (s *server) download(t *testing.T, folder string, names ...string) {
	listener, err := net.Listen("tcp", testerAddress+":0")
	require.NoError(t, err)
	defer listener.Close()
	go http.Serve(listener, http.FileServer(http.Dir(folder)))
	s.run(t, fmt.Sprintf("curl -fsS --remote-name-all 'http://%s/{%s}'; sync", listener.Addr(), strings.Join(names, ",")))
}

func (s shellSite) switchOff(t *testing.T) {
	s.a.cutPower(t)
	s.b.cutPower(t)
	s.stopWitness(t)
}
