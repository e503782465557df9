package devicemodel

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/hypervisor/state"
	"holdfast/xen/hypervisor/xlcfg"
)

// emulatedMachine has the devices of a VM from holdfast create whose guest has no PV drivers. Xen emulates the timers itself.
// QEMU takes the first accelerator that it has. qtest runs no guest, and with tcg the firmware only halts.
const emulatedMachine = `-machine pc-i440fx-3.1,suppress-vmdesc=on,pit=off,hpet=off,vmport=off -accel qtest -accel tcg -m 16 -nodefaults -display none
	-drive if=ide,format=raw,file=null-co:// -drive if=ide,index=3,media=cdrom -netdev hubport,id=n,hubid=0 -device e1000,netdev=n,romfile=
	-device VGA,romfile= -usb -device usb-tablet -serial null -serial null -vnc none`

var leanE1000 = []string{"-global", xlcfg.LeanE1000Property + "=off"}

// startEmulatedMachine runs the command in HOLDFAST_QEMU, or else qemu-system-x86_64. wrapper is a program that runs it.
func startEmulatedMachine(b *testing.B, wrapper []string, options ...string) (*Model, *exec.Cmd) {
	folder := b.TempDir()
	socket := filepath.Join(folder, "qmp-%d")
	options = append(options, "-bios", haltingFirmware(b))
	line := append(wrapper, strings.Fields(cmp.Or(os.Getenv("HOLDFAST_QEMU"), "qemu-system-x86_64")+" "+emulatedMachine)...)
	line = append(append(line, options...), "-qmp", "unix:"+fmt.Sprintf(socket, domain)+",server=on,wait=off")
	cmd := exec.CommandContext(b.Context(), line[0], append(line[1:], MonitorsAt(folder+"/")...)...)
	cmd.Stderr = os.Stderr
	if err := cmd.Start(); err != nil {
		b.Skip(err)
	}
	var m *Model
	require.Eventually(b, func() bool {
		var err error
		m, err = openWithin(domain, socket, 5*time.Minute)
		return err == nil
	}, 5*time.Minute, 20*time.Millisecond)
	b.Cleanup(func() { _, _ = m.Close(), cmd.Wait() })
	require.NoError(b, m.prepare())
	return m, cmd
}

// numberIn returns the number that follows a label in a file.
func numberIn(b *testing.B, file, label string) float64 {
	text, err := os.ReadFile(file)
	require.NoError(b, err)
	match := regexp.MustCompile(label + `:\s+(\d+)`).FindSubmatch(text)
	require.NotNil(b, match, "%s has no %s", file, label)
	n, err := strconv.ParseFloat(string(match[1]), 64)
	require.NoError(b, err)
	return n
}

// BenchmarkInstructions has valgrind count QEMU's instructions for a checkpoint, as the difference between a short and a long run.
func BenchmarkInstructions(b *testing.B) {
	count := func(b *testing.B, checkpoints int, options []string) float64 {
		profile := filepath.Join(b.TempDir(), "profile")
		m, qemu := startEmulatedMachine(b, []string{"valgrind", "-q", "--tool=callgrind", "--callgrind-out-file=" + profile}, options...)
		for range checkpoints {
			takeState(b, m)
		}
		require.NoError(b, qemu.Process.Signal(os.Interrupt))
		require.NoError(b, qemu.Wait())
		return numberIn(b, profile, "summary")
	}
	for _, nic := range []struct {
		name    string
		options []string
	}{{"e1000", nil}, {"lean-e1000", leanE1000}} {
		b.Run(nic.name, func(b *testing.B) {
			const few, many = 5, 45
			for b.Loop() {
				b.ReportMetric((count(b, many, nic.options)-count(b, few, nic.options))/(many-few), "instructions")
			}
			b.ReportMetric(0, "ns/op")
		})
	}
}

// BenchmarkGrowth reports by how much QEMU grows in all checkpoints together, and how much of each state is sent. The leak that
// the package holdfast-qemu ends occurs only with -accel xen, for which testdata/fake_xen.c suffices.
func BenchmarkGrowth(b *testing.B) {
	m, qemu := startEmulatedMachine(b, nil, leanE1000...)
	var last []byte
	for range 100 { // until its allocator has settled
		last = takeState(b, m)
	}
	status := fmt.Sprintf("/proc/%d/status", qemu.Process.Pid)
	before, sent := numberIn(b, status, "RssAnon"), 0
	for b.Loop() {
		next := takeState(b, m)
		sent, last = sent+len(state.AppendDifferences(nil, last, next)), next
	}
	b.ReportMetric(numberIn(b, status, "RssAnon")-before, "grown-KiB")
	b.ReportMetric(float64(len(last)), "state-bytes")
	b.ReportMetric(float64(sent)/float64(b.N), "sent-bytes")
}
