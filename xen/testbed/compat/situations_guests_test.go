package compat

import (
	"os"
	"path/filepath"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/memory"
)

// storeWindows leaves the Windows guest win running, with UEFI, two NICs, a VLAN, and an uploaded image in its drive. While b was off,
// one image was uploaded and another one deleted.
func (p *pool) storeWindows() {
	upload := func(name string) {
		path := filepath.Join(p.t.TempDir(), name)
		require.NoError(p.t, os.WriteFile(path, memory.DiscImage(name), 0o600))
		p.a.succeeds("iso upload " + path)
	}
	upload("setup.iso")
	upload("deleted.iso")
	p.a.succeeds("create win --os windows --firmware uefi --memory 256M --disk 1M --bridge xenbr0,xenbr1 --vlan 0,30 --iso setup.iso" +
		" --second b --when-ready")
	p.awaitRedundant(2)
	p.a.write("win.disk", 0, diskBlocks)
	p.b.kill()
	p.a.awaitRunning(v1.VM_ONE_COPY)
	p.a.succeeds("iso delete deleted.iso")
	upload("late.iso")
}

// openWindows: win boots as the same machine, b catches up with the images, and win can use them there.
func (p *pool) openWindows() {
	t := p.t
	stored := p.a.takeFile("win" + bootedSuffix)
	p.start()
	p.requireData("win", diskBlocks)
	require.Equal(t, stored, p.a.readFile("win"+bootedSuffix))
	require.Regexp(t, `xenbr1.*30`, stored)
	for _, word := range []string{"ovmf", "viridian", "xenbr0", "setup.iso"} {
		require.Contains(t, stored, word)
	}

	const images = "disks/.iso/*/"
	hasImage := func(name string) bool {
		found, err := filepath.Glob(filepath.Join(p.b.state, images+name))
		require.NoError(t, err)
		return len(found) > 0
	}
	p.b.await("the images of a", func(*v1.StatusResponse) bool { return hasImage("late.iso") && !hasImage("deleted.iso") })
	for _, name := range []string{"setup.iso", "late.iso"} {
		require.Equal(t, string(memory.DiscImage(name)), p.b.readFile(p.b.onlyFile(images+name)))
	}
	p.a.succeeds("migrate win --when-ready")
	p.requireData("win", diskBlocks)
	p.b.succeeds("disc win late.iso --when-ready")
	p.b.await("the new disc", func(s *v1.StatusResponse) bool { return filepath.Base(findVM(s, "win").GetDisc()) == "late.iso" })
}

// Releases after e5de4e84 refuse these for a new VM or NIC.
const (
	refusedName = "old server"
	refusedMAC  = "0016.3e12.3456"
)

// storeRefusedValues has an earlier release accept what is now refused or read differently, and upgrades the pool. Besides that name and
// that address, those are a VM with the name of a group, and backup-to=none.
func (p *pool) storeRefusedValues() {
	p.a.importVM(refusedName, "ha")
	p.a.succeeds("config db --add-nic bridge=xenbr0,mac=" + refusedMAC + " --when-ready")
	p.a.succeeds("stop db --when-ready")
	p.a.succeeds("start db --when-ready")
	p.a.succeeds("set db group=clinic backup-to=none --when-ready")
	p.addVM("clinic")
	for _, m := range p.members() {
		m.kill()
		m.program = releasedProgram(p.t)
		require.NoError(p.t, os.Mkdir(filepath.Join(m.state, backupFolder), 0o700))
	}
	p.start()
	p.awaitRedundant(3)
}

// openRefusedValues: the VMs run, and changes that are about something else keep those values.
func (p *pool) openRefusedValues() {
	p.start()
	for _, vm := range []string{"db", "clinic", refusedName} {
		p.requireData(vm, diskBlocks)
	}
	p.w.awaitToDoCodes("GROUP_HIDDEN")
	p.a.succeeds("set db backup-keep=2 --when-ready")
	require.Equal(p.t, "none", p.a.awaitBackup("db", "none").To)
	p.a.succeeds("config db memory=2M --restart --when-ready")
	p.requireData("db", diskBlocks)
	require.Contains(p.t, p.a.succeeds("config db"), "mac="+refusedMAC)
}
