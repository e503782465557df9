package lab_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/hypervisor/xlcfg"
	"holdfast/xen/lab/agent"
)

const xenQEMU = "/usr/libexec/xen-qemu-system-i386"

// wrapQEMU puts a script in the place of a host's QEMU, as dpkg-divert does.
func (p *emulatedPool) wrapQEMU(host, script string) {
	p.must(host, fmt.Sprintf("mv %[1]s %[1]s.distrib", xenQEMU))
	p.put(host, xenQEMU, script)
	p.must(host, "chmod +x "+xenQEMU)
}

// installQEMUPackage gives a host the files of holdfast-qemu.
func (p *emulatedPool) installQEMUPackage(host string) {
	const library = "/usr/lib/holdfast/qemu-free-timers.so"
	folder := p.TempDir()
	out, err := exec.Command("sh", "-c", `dpkg-deb --extract "$(sh ../package/qemu/build.sh "$0")" "$0"`, folder).CombinedOutput()
	require.NoError(p, err, "%s", out)
	read := func(file string) string {
		text, err := os.ReadFile(filepath.Join(folder, file))
		require.NoError(p, err)
		return string(text)
	}
	p.must(host, "mkdir -p "+filepath.Dir(library))
	p.put(host, library, read(library))
	p.wrapQEMU(host, read(xenQEMU))
}

// TestLeanE1000ResumesOnAQEMUWithoutIt has the card of a new VM at level ft. The primary has holdfast-qemu, and the secondary's QEMU
// refuses the card's property, as a later one will.
func TestLeanE1000ResumesOnAQEMUWithoutIt(t *testing.T) {
	p := newEmulatedPool(t)
	p.installQEMUPackage("a")
	p.wrapQEMU("b", fmt.Sprintf("#!/bin/bash\nexec %s.distrib \"${@/%[2]s/%[2]s_removed}\"\n", xenQEMU, xlcfg.LeanE1000Property))
	p.must("a", "modprobe dm-mod; dmsetup create guest --table '0 8192 linear /dev/lab/data 0'; dmsetup mknodes")
	p.put("a", p.guest.ConfigFile(), fmt.Sprintf(emulatedGuest, agent.LeanKernel, probeDisk, p.guest.MAC())+xlcfg.LeanE1000().String()+"\n")
	p.must("a", "xl create "+p.guest.ConfigFile())
	p.connect()
	p.found()
	p.level = "ft"
	p.protect()
	p.must("a", "grep qemu-free-timers /proc/$(xenstore-read /local/domain/$(xl domid db)/image/device-model-pid)/maps")
	p.must("b", "grep 'has no lean e1000' /var/log/daemon.log")
	p.writeDuring(func() { p.cutPower("a") })
}
