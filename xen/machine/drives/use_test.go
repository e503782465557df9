package drives

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/machine/storage/storagetest"
)

const systemTable = "1 1M holdfast-bios 2 512M holdfast-efi 3 1G holdfast-system"

func request(use string, disks ...string) *v1.UseDisks { return &v1.UseDisks{Use: use, Disks: disks} }

func TestLostHalfOfTheSystemIsRebuilt(t *testing.T) {
	h, a, b := mirrored(t)
	h.unplug(b)
	fresh := h.plug(4)
	require.NoError(t, os.MkdirAll(h.root+"/dev/disk/by-id", 0o755))
	require.NoError(t, os.Symlink(fresh, h.root+"/dev/disk/by-id/ata-new"))
	h.refuses("too small", request("system", h.plug(2)))
	h.refuses("remaining half", request("system", a))
	h.refuses("rebuilds both", request("copies", fresh))

	h.useWithCuts(request("system", "S-"+filepath.Base(fresh)))
	assert.Equal(t, systemTable+" 4 2.5G holdfast-copies", h.table(fresh))
	assert.Subset(t, h.changes, []string{
		"mdadm /dev/md2 --fail detached", "mdadm /dev/md4 --remove failed", "grub-install --target=i386-pc " + fresh,
		"debconf-set-selections grub-pc grub-pc/install_devices multiselect " + a + ", /dev/disk/by-id/ata-new",
		"mdadm /dev/md2 --add " + fresh + "p2", "mdadm /dev/md3 --add " + fresh + "p3", "mdadm /dev/md4 --add " + fresh + "p4",
	})
	for _, array := range h.describe().Arrays {
		assert.True(t, array.Degraded)
		assert.NotNil(t, array.RebuiltPercent)
	}
	h.changes = nil
	assert.NotContains(t, h.use(request("system", fresh)), "ERASE")
	assert.Empty(t, h.changes)
}

func TestWorkingHalfIsReplaced(t *testing.T) {
	h, _, b := mirrored(t)
	h.write(files{"/sys/firmware/efi/runtime": ""})
	fresh := h.plug(3)
	h.refuses("lacks no disk", request("system", fresh))
	h.useWithCuts(&v1.UseDisks{Use: "system", Disks: []string{fresh}, Replace: b})
	want := []string{"efibootmgr --create --disk " + fresh + ` --part 2 --label Holdfast --loader \EFI\debian\grubx64.efi`}
	for n := 2; n <= 4; n++ {
		want = append(want, fmt.Sprintf("mdadm /dev/md%d --add %sp%[1]d", n, fresh), fmt.Sprintf("mdadm /dev/md%d --replace %sp%[1]d --with %[3]sp%[1]d", n, b, fresh))
	}
	assert.Equal(t, want, h.changes[len(h.changes)-len(want):])
	for _, array := range h.describe().Arrays {
		assert.False(t, array.Degraded)
		assert.NotNil(t, array.RebuiltPercent, "a replacement that waits for its turn")
	}
}

func TestDiskThatFailedInOneArrayLeavesAll(t *testing.T) {
	h, _, b := mirrored(t)
	h.setMember("md3", b+"p3", "faulty", "none")
	h.set("md3", files{"degraded": "1"})
	h.refuses("faulty", request("system", b))
	fresh := h.plug(3)
	assert.Contains(t, h.use(request("system", fresh)), "Remove "+filepath.Base(b))
	assert.Contains(t, h.changes, "mdadm /dev/md4 --replace "+b+"p4 --with "+fresh+"p4")
	assert.NotContains(t, h.changes, "mdadm /dev/md3 --replace "+b+"p3 --with "+fresh+"p3")
}

func TestSystemDiskInUseGetsItsPartitionForCopies(t *testing.T) {
	h := newHost(t)
	a, b := h.partition(h.plug(3), true, true), h.partition(h.plug(3), true, false)
	h.array("md3", "raid1", "/", a+"p3", b+"p3")
	h.array("md4", "raid1", copiesFolder, a+"p4")
	storagetest.Run(t, "mkfs.ext4", "-q", b+"p3")
	storagetest.Mounted(t, b+"p3", func(string) { h.useWithCuts(request("copies", b)) })
	assert.Equal(t, h.table(a), h.table(b))
	assert.Equal(t, []string{"mdadm /dev/md4 --add " + b + "p4"}, h.changes)
}

func TestOnlyUnusedDisksAreErased(t *testing.T) {
	h, _, b := mirrored(t)
	h.unplug(b)
	disk := h.plug(3)
	name, destroy := filepath.Base(disk), &v1.UseDisks{Use: "system", Disks: []string{disk}, Destroy: true}
	claim := func(fields string) {
		h.write(files{"/var/lib/holdfast/claims.json": `{"claims":[{"vm":"db","state":"held",` + fields + `}]}`})
	}
	h.write(files{"/sys/block/" + name + "/device/wwid": "naa.1234\n"})
	claim(`"path":"/dev/renamed1","identity":"serial naa.1234 from sector 2048"`)
	h.refuses("a disk of the VM db", destroy)
	assert.Equal(t, []string{"other"}, h.disk(disk).Uses)
	claim(`"path":"` + disk + `","identity":"transient 1"`)
	h.refuses("a disk of the VM db", destroy)
	claim(`"path":"` + disk + `","identity":"serial naa.9999"`)
	h.refuses("may be a disk of db", request("system", disk))
	claim(`,`)
	h.refuses("claims.json cannot be read", destroy)
	claim(`"path":"/srv/db.img"`)

	h.write(files{"/proc/7/comm": "qemu-system-i38\n", "/proc/7/fd/0": ""})
	require.NoError(t, os.Symlink(disk, h.root+"/proc/7/fd/9"))
	h.refuses("a running guest", destroy)
	require.NoError(t, os.RemoveAll(h.root+"/proc/7"))

	blank := Use(h.system(true), destroy)
	assert.Contains(t, blank.Text, "ERASE "+name+" (3.0 GiB, Model, serial S-"+name+"): blank")
	h.refuses("have changed", &v1.UseDisks{Use: "system", Disks: []string{h.plug(3)}, Revision: blank.Revision})
	const uuid = "01234567-89ab-cdef-0123-456789abcdef"
	storagetest.Run(t, "mkfs.ext4", "-q", "-U", uuid, disk)
	h.refuses("have changed", &v1.UseDisks{Use: "system", Disks: []string{disk}, Destroy: true, Revision: blank.Revision})
	h.refuses("--destroy", request("system", disk))
	storagetest.Mounted(t, disk, func(string) { h.refuses("in use", destroy) })
	h.write(files{"/etc/fstab": "UUID=" + uuid + " /srv ext4 nofail\n"})
	h.refuses("/etc/fstab", destroy)
	assert.Empty(t, h.changes)

	h.write(files{"/etc/fstab": ""})
	assert.Contains(t, h.use(destroy), "ext4 (may be a disk of db)")
}

const lostFstab = "UUID=1 / ext4 defaults 0 1\nUUID=2 " + copiesFolder + " xfs nofail 0 0\n"

func TestLostFileSystemForCopiesIsReplaced(t *testing.T) {
	h := newHost(t)
	first := h.plug(2)
	h.refuses("no file system for copies", request("copies", first))
	h.write(files{
		"/etc/fstab":            lostFstab,
		"/etc/mdadm/mdadm.conf": "MAILADDR root\nARRAY UUID=01234567:89abcdef:01234567:89abcdef\n",
		"/var/lib/holdfast/copies-filesystem.json": `{"fileSystem":{"uuid":"2","device":{"array":"01234567-89ab-cdef-0123-456789abcdef"}}}`,
	})
	h.useWithCuts(request("copies", first))
	assert.Regexp(t, `^UUID=1 / .*\nUUID=\S{36} /var/lib/holdfast/disks xfs \S*nofail.*\n$`, h.read("/etc/fstab"))
	assert.Equal(t, "MAILADDR root\n", h.read("/etc/mdadm/mdadm.conf"))
	assert.Equal(t, "4 2G holdfast-copies", h.table(first))
	assert.Contains(t, h.changes, "systemctl daemon-reload")
	assert.Equal(t, []string{"copies"}, h.disk(first).Uses)
	assert.Contains(t, h.use(request("copies", first)), "already")
	h.write(files{copiesFolder + "/db/marks": ""})

	second := h.plug(2)
	h.refuses("works, and is not on an array", request("copies", second))
	storagetest.Run(t, "xfs_io", "-x", "-c", "shutdown -f", h.root+copiesFolder)
	assert.Contains(t, h.use(request("copies", second)), "made anew")
	assert.Empty(t, storagetest.ReadAll(t, h.root+copiesFolder))

	_, err := h.run("", "umount", "--lazy", copiesFolder)
	require.NoError(t, err)
	h.refuses("is still on "+second, request("copies", first))
	h.refuses("it is kept", &v1.UseDisks{Use: "copies", Disks: []string{first}, Replace: second})
	assert.Contains(t, h.use(&v1.UseDisks{Use: "copies", Disks: []string{first}, Replace: second, Destroy: true}), "ERASE "+filepath.Base(first))
}

func TestEnlargedDiskIsFilled(t *testing.T) {
	h := newHost(t)
	disk := h.plug(2)
	h.write(files{"/etc/fstab": lostFstab})
	h.use(request("copies", disk))
	h.write(files{copiesFolder + "/db/data": "patients"})
	assert.Contains(t, h.use(request("space")), "already")
	h.refuses("not on an array", request("space", h.plug(2)))

	file := strings.TrimSpace(storagetest.Run(t, "losetup", "--noheadings", "--output", "BACK-FILE", disk))
	require.NoError(t, os.Truncate(file, 3<<30))
	storagetest.Run(t, "losetup", "--set-capacity", disk)
	assert.Contains(t, Use(h.system(true), request("space")).Text, "from 2.0 GiB to 3.0 GiB")
	h.useWithCuts(request("space"))
	assert.Contains(t, h.use(request("space")), "already, with 3.0 GiB")
	assert.Equal(t, "4 3G holdfast-copies", h.table(disk))
	assert.Equal(t, "patients", h.read(copiesFolder+"/db/data"))
}

func TestSystemDiskIsNotToBeRemovedForSpace(t *testing.T) {
	h := newHost(t)
	disk, fresh := h.partition(h.plug(3), true, true), h.plug(3)
	mounts := disk + "p4 " + copiesFolder + " xfs rw 0 0\n"
	h.write(files{"/proc/mounts": mounts})
	h.refuses("remove the disks for copies", request("space", fresh))
	h.write(files{"/proc/mounts": mounts + disk + "p3 / ext4 rw 0 0\n"})
	h.refuses("install this host again", request("space", fresh))
	h.refuses("install this host again", request("copies", fresh))
}

func TestMirrorForCopiesGrowsIntoLargerDisks(t *testing.T) {
	h, _, _ := mirrored(t)
	h.write(files{"/xfs": "data     =     bsize=4096   blocks=262144, imaxpct=25\n", "/sys/block/md4/size": "2097152"})
	h.set("md4", files{"component_size": "1048576"})
	assert.Contains(t, h.use(request("space")), "from 1.0 GiB to 1.5 GiB")
	assert.Equal(t, []string{"mdadm --grow /dev/md4 --size=max --assume-clean", "xfs_growfs -d " + copiesFolder}, h.changes)
}

func TestArrayForCopiesGrows(t *testing.T) {
	h := newHost(t)
	a, b, fresh := h.partition(h.plug(2), false, true), h.partition(h.plug(2), false, true), h.plug(2)
	h.array("md4", "raid1", copiesFolder, a+"p4", b+"p4")
	h.refuses("Replace each of its disks", request("space", fresh))
	h.write(files{"/xfs": "data     =     bsize=4096   blocks=262144, imaxpct=25\n", "/sys/block/md4/size": "2097152"})
	h.set("md4", files{"level": "raid10", "component_size": "1048576"})
	assert.Contains(t, h.use(request("space")), "from 1.0 GiB to 2.0 GiB")
	assert.Equal(t, []string{"mdadm --grow /dev/md4 --size=max --assume-clean", "xfs_growfs -d " + copiesFolder}, h.changes)

	h.changes = nil
	h.useWithCuts(request("space", fresh))
	h.use(request("space", fresh))
	assert.Equal(t, []string{"mdadm /dev/md4 --add " + fresh + "p4", "mdadm --grow /dev/md4 --raid-devices=3"}, h.changes)
	assert.Equal(t, "4 2G holdfast-copies", h.table(fresh))
	assert.NotNil(t, h.describe().Arrays[0].RebuiltPercent)
	h.refuses("Wait", request("space"))
}

func TestConfirmationCoversTheReplacedDisk(t *testing.T) {
	h, a, b := mirrored(t)
	fresh := []string{h.plug(3)}
	dry := Use(h.system(true), &v1.UseDisks{Use: "system", Disks: fresh, Replace: a})
	require.Empty(t, dry.Error)
	h.refuses("have changed", &v1.UseDisks{Use: "system", Disks: fresh, Replace: b, Revision: dry.Revision})
}

func TestSystemDoesNotWaitForTheRebuildOfCopies(t *testing.T) {
	h, _, b := mirrored(t)
	h.unplug(b)
	parallel := map[string]string{} // when the array gets its new member
	h.cut = func(command string) bool {
		if words := strings.Fields(command); words[0] == "mdadm" && words[2] == "--add" {
			array := filepath.Base(words[1])
			parallel[array] = h.read("/sys/block/" + array + "/md/sync_force_parallel")
		}
		return false
	}
	h.use(request("system", h.plug(3)))
	assert.Equal(t, map[string]string{"md2": "1", "md3": "1", "md4": ""}, parallel)
}
