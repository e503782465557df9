package isotest

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/lab/agent"
)

// The stand-ins for Windows have its preset, and use no PV driver.
const standInOptions = " console=ttyS0 nopv holdfast.machine=1 iomem=relaxed"

var (
	controller = guest{"dc", "ha", serverNetwork + "21", "holdfast.disk=/dev/sda" + standInOptions}
	sqlServer  = guest{"sql", "ft", serverNetwork + "22", "holdfast.disk=/dev/sda2" + standInOptions}
)

const (
	// poolZone has no daylight saving time.
	poolZone, poolOffset = "Asia/Kolkata", 5*time.Hour + 30*time.Minute
	// guestOffset is how far from UTC the guests then set their clocks.
	guestOffset = -3 * time.Hour
	// clockTolerance allows for the clocks of emulated hosts.
	clockTolerance = 5 * time.Minute
)

// standInSite is the pool of TestInstalledWindowsStandIns.
type standInSite struct{ faultSite }

// TestInstalledWindowsStandIns has two guests read their VM Generation IDs and real-time clocks after each way in which a VM can boot
// or move. "make iso-test" runs it, and HOLDFAST_SERVERS works as for TestInstalledServers.
func TestInstalledWindowsStandIns(t *testing.T) {
	iso, kept := os.Getenv("HOLDFAST_ISO"), os.Getenv("HOLDFAST_SERVERS")
	if iso == "" {
		t.Skip("HOLDFAST_ISO names no installation image")
	}
	require.FileExists(t, guestFile("uefi.img"), "run TestBuildDatabaseGuest first")
	t.Setenv("GLIBC_TUNABLES", "glibc.malloc.hugetlb=1") // QEMU spends its time in large tables
	s := standInSite{faultSite{newShellSite(iso, cmp.Or(kept, t.TempDir()))}}
	connectServers(t, s.a, s.b)
	if kept == "" {
		t.Cleanup(func() { s.switchOff(t) })
	}
	for _, step := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"install", s.install},
		{"first-boot", s.firstBoot},
		{"create-pool", s.createPool},
		{"create", s.createStandIns},
		{"set-clocks", s.setClocks},
		{"reboot", s.reboot},
		{"migrate", s.migrateLive},
		{"protect-ft", s.protectAtFT},
		{"power-cut", s.cutPowerUnderLoad},
		{"revert", s.revertController},
		{"clone", s.cloneController},
	} {
		if !t.Run(step.name, step.run) {
			return
		}
	}
}

// buildUEFIDisk makes the disk of sqlServer: GRUB with the guest in its first partition, and room for the registers in its second.
func buildUEFIDisk(t *testing.T) {
	firmware, err := filepath.Glob(filepath.Join(filepath.Dir(os.Getenv("HOLDFAST_ISO")), "holdfast-firmware_*.deb"))
	require.NoError(t, err)
	require.NotEmpty(t, firmware, `run "make firmware"`)
	folder, disk := t.TempDir(), guestFile("uefi.img")
	command(t, "sh", "../testdata/uefi-disks.sh", folder, firmware[0], guestFile("vmlinuz"), guestFile("ramdisk"), sqlServer.kernelOptions())
	command(t, "cp", filepath.Join(folder, "debian.img"), disk)
	command(t, "truncate", "--size=+18M", disk)
	command(t, "/sbin/sfdisk", "--relocate", "gpt-bak-std", disk)
	partition := exec.Command("/sbin/sfdisk", "--append", disk)
	partition.Stdin = strings.NewReader(",16M\n")
	output, err := partition.CombinedOutput()
	require.NoError(t, err, "%s", output)
}

// askMachine sends one request to the guest.
func (g guest) askMachine(ctx context.Context, request agent.MachineRequest) (state agent.MachineState, err error) {
	conn, err := (&net.Dialer{Timeout: time.Minute}).DialContext(ctx, "tcp", fmt.Sprint(g.address, ":", agent.MachinePort))
	if err != nil {
		return state, err
	}
	defer conn.Close()
	err = errors.Join(conn.SetDeadline(time.Now().Add(time.Minute)), json.NewEncoder(conn).Encode(request), json.NewDecoder(conn).Decode(&state))
	return state, err
}

// awaitMachine returns the guest's state in any boot but the given one, and demands that its clock has an offset.
func (g guest) awaitMachine(t *testing.T, notBoot string, offset time.Duration) (state agent.MachineState) {
	t.Helper()
	require.Eventually(t, func() bool {
		var err error
		state, err = g.askMachine(t.Context(), agent.MachineRequest{})
		return err == nil && state.Boot != notBoot
	}, emulatedLimit, 2*time.Second, "%s does not answer", g.name)
	t.Logf("%s: boot %s, ID %s, clock %v from UTC", g.name, state.Boot, state.GenerationID, time.Until(state.RTC).Round(time.Second))
	require.Empty(t, state.Error)
	require.NotEmpty(t, strings.Trim(state.GenerationID, "0"))
	require.WithinDuration(t, time.Now().Add(offset), state.RTC, clockTolerance)
	return state
}

func (g guest) machine(t *testing.T) agent.MachineState {
	t.Helper()
	return g.awaitMachine(t, "", guestOffset)
}

func (s standInSite) createStandIns(t *testing.T) {
	s.a.run(t, "holdfast settings time-zone="+poolZone)
	s.onBoth(t, func(t *testing.T, host *server) {
		host.download(t, guestFile(""), "vmlinuz", "ramdisk")
		if host == s.a {
			controller.createOn(t, host, "--os windows --firmware bios --level ha")
			return
		}
		host.download(t, guestFile(""), "uefi.img")
		host.run(t, `holdfast import uefi.img --name sql --os windows --firmware uefi --controller ahci --memory 320M --level ha --when-ready `+
			`--set 'tsc_mode="native"' --set 'vga="none"' --set usb=0 --set 'usbdevice=[]' --set 'vif=["mac=00:16:3e:77:00:02,model=rtl8139"]'`)
	})
}

func (s standInSite) setClocks(t *testing.T) {
	ids := map[string]bool{}
	for _, g := range []guest{controller, sqlServer} {
		ids[g.awaitMachine(t, "", poolOffset).GenerationID] = true
		_, err := g.askMachine(t.Context(), agent.MachineRequest{SetRTC: time.Now().Add(guestOffset)})
		require.NoError(t, err)
		g.machine(t)
	}
	require.Len(t, ids, 2)
}

func (s standInSite) reboot(t *testing.T) {
	before := controller.machine(t)
	s.a.run(t, "holdfast reboot dc --hard --when-ready") // only PV drivers can be asked to reboot
	require.Equal(t, before.GenerationID, controller.awaitMachine(t, before.Boot, guestOffset).GenerationID)
}

func (s standInSite) migrateLive(t *testing.T) {
	before := controller.machine(t)
	s.migrate(t, controller, s.b)
	requireUnchanged(t, before, controller.machine(t))
}

func requireUnchanged(t *testing.T, before, after agent.MachineState) {
	t.Helper()
	require.Equal(t, before.Boot, after.Boot)
	require.Equal(t, before.GenerationID, after.GenerationID)
}

func (s standInSite) protectAtFT(t *testing.T) {
	s.a.run(t, "holdfast snapshot take dc earlier --when-ready")
	s.a.run(t, "holdfast set sql latency-target=1000ms") // frequent checkpoints would take all of an emulated processor
	s.a.run(t, "holdfast protect sql ft --when-ready")
	s.a.await(t, "holdfast status")
}

// cutPowerUnderLoad has both guests fail over. It then resets the one at level ft, which so has to read its registers from its disk.
func (s standInSite) cutPowerUnderLoad(t *testing.T) {
	primary := s.b
	if s.b.process() == 0 { // the step is being repeated
		s.b.powerOn(t)
		s.b.await(t, "holdfast status")
		primary = s.a
	}
	primary.run(t, "xl domid dc; xl domid sql; holdfast status")
	rebooted, continued := controller.machine(t), sqlServer.machine(t)
	load := startClients(t, sqlServer, fullRate)
	load.awaitWrite(t)
	primary.cutPower(t)
	load.awaitWrite(t)
	requireUnchanged(t, continued, sqlServer.machine(t))
	load.judge(t, 0)
	require.Equal(t, rebooted.GenerationID, controller.awaitMachine(t, rebooted.Boot, guestOffset).GenerationID)

	registers := sqlServer.registers(t)
	t.Log("registers before the reset:", registers)
	s.holdfast(t, "reboot sql --hard --when-ready")
	require.Equal(t, continued.GenerationID, sqlServer.awaitMachine(t, continued.Boot, guestOffset).GenerationID)
	sqlServer.awaitService(t)
	require.Equal(t, registers, sqlServer.registers(t))
}

func (s standInSite) revertController(t *testing.T) {
	before := controller.machine(t)
	s.holdfast(t, "snapshot revert dc earlier --confirm dc --timeout 1s --when-ready")
	require.NotEqual(t, before.GenerationID, controller.awaitMachine(t, before.Boot, guestOffset).GenerationID)
}

// cloneController stops the original first, because the clone has its IP address.
func (s standInSite) cloneController(t *testing.T) {
	original := controller.machine(t)
	s.holdfast(t, "stop dc --timeout 1s --when-ready")
	s.holdfast(t, "clone dc twin --snapshot earlier --connected --when-ready")
	command(t, "ip", "neighbour", "flush", "to", controller.address)
	require.NotEqual(t, original.GenerationID, controller.awaitMachine(t, original.Boot, guestOffset).GenerationID)
}
