package lab_test

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/dom0/devicemodel"
	"holdfast/xen/hypervisor/xlcfg"
	"holdfast/xen/lab"
	"holdfast/xen/lab/agent"
	"holdfast/xen/lab/image"
)

// twinLab is a lab for the tests of what a twin must have of its guest.
type twinLab struct {
	*testing.T
	run func(args ...string) (string, error)
}

func newTwinLab(t *testing.T, up ...string) twinLab {
	needLab(t)
	l := twinLab{t, tool(t)}
	l.ok(append([]string{"up"}, up...)...)
	return l
}

func newTwinPool(t *testing.T, up ...string) twinLab { return newTwinPoolWith(t, nil, up...) }

// newTwinPoolWith gives members a holdfast.toml before they join.
func newTwinPoolWith(t *testing.T, settings map[string]string, up ...string) twinLab {
	needLab(t)
	l := newTwinLab(t, append([]string{"--witness", "--daemon", hostFiles(t)}, up...)...)
	for member, text := range settings { // the folder is mounted just before the daemon starts
		l.ok("exec", member, "until grep -q waiting /var/log/daemon.log; do sleep 0.2; done\ncat >/etc/holdfast/holdfast.toml <<'END'\n"+text+"END")
	}
	joins := joinLine.FindAllString(l.ok("exec", "a", "holdfast init lab --management 10.77.0.1 --a1 10.77.1.1 --a2 10.77.2.1"), -1)
	require.Len(t, joins, 2)
	l.ok("exec", "b", joins[0]+" --management 10.77.0.2 --a1 10.77.1.2 --a2 10.77.2.2")
	l.ok("exec", "w", joins[1]+" --management 10.77.0.10")
	t.Cleanup(func() {
		if t.Failed() {
			logs, _ := filepath.Glob(filepath.Join(status(t, l.run).Run, "*-qemu.log"))
			for _, name := range logs {
				text, _ := os.ReadFile(name)
				t.Logf("%s:\n%s", name, text)
			}
			for _, host := range []string{"a", "b"} {
				_, _ = l.run("exec", host, "holdfast status; holdfast events; tail -n 60 /var/log/daemon.log; tail /var/log/xen/*.log; xl list; xl dmesg | tail -n 30")
			}
		}
	})
	return l
}

func (l twinLab) ok(args ...string) string {
	out, err := l.run(args...)
	require.NoError(l, err)
	return out
}

// await repeats a command on a host until it succeeds, and returns what it printed.
func (l twinLab) await(host, command string) (out string) {
	require.Eventually(l, func() bool {
		var err error
		out, err = l.run("exec", host, command)
		return err == nil
	}, 8*time.Minute, 3*time.Second, command)
	return out
}

// boot returns what tells the present boot of a guest from others, as soon as it answers.
func (l twinLab) boot(host string, number int) string {
	var client struct{ Boot string }
	require.NoError(l, json.Unmarshal([]byte(l.await(host, "/init client "+(&lab.Guest{Number: number}).Address()+" 3")), &client))
	return client.Boot
}

// failOver protects guest 0, which runs on a, and cuts the power there.
func (l twinLab) failOver(name string, whileProtected func()) {
	first := l.boot("b", 0)
	l.ok("exec", "a", "holdfast protect "+name+" ft")
	l.await("a", "holdfast status")
	whileProtected()
	l.await("a", "holdfast status")
	l.ok("power", "a", "off")
	require.Equal(l, first, l.boot("b", 0), "the guest goes on without a boot")
}

func (l twinLab) pushTwincheck() {
	program := filepath.Join(l.TempDir(), "twincheck")
	cmd := exec.Command("go", "build", "-trimpath", "-ldflags=-s -w", "-o", program, "./twincheck")
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	out, err := cmd.CombinedOutput()
	require.NoError(l, err, string(out))
	l.ok("push", "a", program, "/root/twincheck")
}

// withMonitors adds to the configuration of an HVM guest the monitors that the daemon gives the guests that it starts.
func withMonitors(name, config string) string {
	monitors := `device_model_args_hvm = [ "` + strings.Join(devicemodel.Monitors(name), `", "`) + `",`
	return strings.Replace(config, "device_model_args_hvm = [", monitors, 1)
}

// TestTwinEqualsGuestThatIsTypedOn compares memory and devices, while keys arrive on the screen and on the serial console.
func TestTwinEqualsGuestThatIsTypedOn(t *testing.T) {
	l := newTwinLab(t, "--hosts", "1", "--guests", "hvm")
	l.pushTwincheck()
	config := func(name string) string {
		g := lab.Guest{Name: name, Kind: lab.HVM, Drivers: true, Memory: 256}
		return withMonitors(name, g.Config()) + "nographic = 0\n" + xlcfg.Machine{}.String()
	}
	l.create("win", config("win"))
	l.boot("a", 0)
	l.ok("exec", "a", "ip link set vif$(xl domid win).0 down") // see TestTwinEqualsBalloonedGuest
	l.ok("exec", "a", "cat >twin.cfg <<'END'\n"+config("twin")+"END\nxl create -p twin.cfg && chmod +x /root/twincheck")
	said := l.ok("exec", "a", `/root/twincheck $(xl domid win) $(xl domid twin) 'sleep 2'`)
	require.Equal(t, 4, strings.Count(said, "bytes of state"))
}

// TestTwinEqualsBalloonedGuest compares the two page for page, while the balloon is inflated, deflated, and turned round.
func TestTwinEqualsBalloonedGuest(t *testing.T) {
	l := newTwinLab(t, "--hosts", "1")
	l.pushTwincheck()
	l.ok("guest", "a", "db", "--guest-memory", "192")
	l.boot("a", 0)
	// Dom0 would deliver packets into the suspended guest during a comparison, after the checkpoint was taken.
	l.ok("exec", "a", "ip link set vif$(xl domid db).0 down")
	l.ok("exec", "a", `xl mem-set db 160 && xl create -p /etc/xen/db.cfg 'name="twin"' && chmod +x /root/twincheck`)
	said := l.ok("exec", "a", `/root/twincheck $(xl domid db) $(xl domid twin) 'xl mem-set db 128' 'xl mem-set db 176' 'xl mem-set db 144; xl mem-set db 176'`)
	require.Equal(t, 8, strings.Count(said, "comparing"))
	require.Equal(t, "180224", l.ok("exec", "a", "xenstore-read /local/domain/$(xl domid twin)/memory/target"))
}

// TestTwinKeepsItsBalloon: a guest with more processors than fit into a small context is ballooned before and while it is protected.
func TestTwinKeepsItsBalloon(t *testing.T) {
	l := newTwinPool(t)
	g := lab.Guest{Name: "db", Kind: lab.PVH, Memory: 256}
	l.create(g.Name, g.Config()+"maxvcpus = 128\n")
	memory := func(host string, mib int) {
		l.await(host, fmt.Sprintf(`xl list db | awk '$1 == "db" && $3 >= %d && $3 <= %d { ok = 1 } END { exit !ok }'`, mib-2, mib+1))
	}
	l.boot("b", 0)
	l.ok("exec", "a", "xl mem-set db 224")
	l.failOver("db", func() {
		l.ok("exec", "a", "xl mem-set db 192")
		memory("b", 192)
	})
	memory("b", 192)
	l.ok("exec", "b", "xl mem-set db 256")
	memory("b", 256)
	l.boot("b", 0)
}

// create starts a guest on a.
func (l twinLab) create(name, config string) {
	file := filepath.Join(l.TempDir(), name+".cfg")
	require.NoError(l, os.WriteFile(file, []byte(config), 0o644))
	l.ok("push", "a", file, "/etc/xen/"+name+".cfg")
	l.ok("exec", "a", "xl create /etc/xen/"+name+".cfg")
}

// shutsDown presses the power button of a guest on b, which must then power itself off.
func (l twinLab) shutsDown(name string) {
	l.ok("exec", "b", "xl trigger "+name+" power")
	l.await("b", "! xl domid "+name)
	require.Contains(l, l.ok("exec", "b", "holdfast status "+name+" || true"), "off")
}

// TestTwinOfHVMGuestShutsDown: firmware has moved the ACPI registers and the video memory, and the twin has both where the guest expects them.
func TestTwinOfHVMGuestShutsDown(t *testing.T) {
	l := newTwinPool(t, "--guests", "hvm")
	g := lab.Guest{Name: "win", Kind: lab.HVM, Memory: 256}
	l.create(g.Name, g.Config()+"vga = \"stdvga\"\nnographic = 0\nvnc = 0\n")
	l.failOver(g.Name, func() {})
	l.shutsDown(g.Name)
}

// TestTwinOfUEFIGuest needs mtools, and HOLDFAST_OVMF: the file OVMF.fd of Debian 11's package ovmf. That of Debian 12 does not run on Xen.
func TestTwinOfUEFIGuest(t *testing.T) {
	needLab(t)
	firmware := os.Getenv("HOLDFAST_OVMF")
	if firmware == "" {
		t.Skip("set HOLDFAST_OVMF to the file OVMF.fd of Debian 11's package ovmf")
	}
	l := newTwinPool(t, "--guests", "hvm")
	disk := l.efiDisk()
	for _, host := range []string{"a", "b"} {
		l.ok("push", host, firmware, "/root/OVMF.fd")
		l.ok("push", host, disk, "/root/efi.img")
	}
	g := lab.Guest{Name: "uefi", Kind: lab.HVM, Memory: 384}
	l.create(g.Name, strings.Replace(g.Config(), "file=/dev/lab/hvm", "file=/root/efi.img", 1)+"bios = \"ovmf\"\nbios_path_override = \"/root/OVMF.fd\"\n")
	l.failOver(g.Name, func() {})
	l.shutsDown(g.Name)
}

// efiDisk returns a FAT file system from which the firmware's shell starts the lab's guest. Nothing else can boot from it.
func (l twinLab) efiDisk() string {
	const options = "initrd=guest.img holdfast.role=guest holdfast.ip=mac nopv pci=noearly loglevel=4 panic=1 console=ttyS0 " + agent.LeanKernel
	built := regexp.MustCompile(`(?m)^image \w+ in (.+)$`).FindStringSubmatch(l.ok("build", "--witness", "--guests", "hvm"))
	require.NotNil(l, built)
	files, folder := image.Image{Dir: built[1]}, l.TempDir()
	disk, script := filepath.Join(folder, "efi.img"), filepath.Join(folder, "startup.nsh")
	require.NoError(l, os.WriteFile(script, []byte("fs0:\r\nlinux.efi "+options+"\r\n"), 0o644))
	for _, command := range [][]string{
		{"mformat", "-i", disk, "-C", "-T", "40960", "-h", "16", "-s", "32", "::"},
		{"mcopy", "-i", disk, files.Packed(), "::linux.efi"},
		{"mcopy", "-i", disk, files.Guest(), "::guest.img"},
		{"mcopy", "-i", disk, script, "::"},
	} {
		out, err := exec.Command(command[0], command[1:]...).CombinedOutput()
		require.NoError(l, err, "%s", out)
	}
	return disk
}
