//go:build linux

package helper

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"holdfast/xen/machine/program"
	"holdfast/xen/machine/storage"
	"holdfast/xen/machine/storage/storagetest"
)

// deb is a tiny package.
type deb struct{ name, version, control, postinst string }

// newDebian returns a fixture on which the real apt and dpkg work, with some packages installed.
func newDebian(t *testing.T, installed ...deb) *fixture {
	t.Parallel()
	storagetest.Need(t, "apt-get", "dpkg", "xorriso")
	f := newFixture(t)
	for _, folder := range []string{
		"etc/apt/apt.conf.d", "etc/apt/preferences.d", "var/lib/dpkg/updates", "var/lib/apt/lists/partial",
		"var/cache/apt/archives/partial", "var/log/apt",
	} {
		require.NoError(t, os.MkdirAll(f.path(folder), 0o755))
	}
	f.write("/var/lib/dpkg/status", "")
	f.write("/etc/apt/sources.list", "")
	f.write("/etc/os-release", "ID=debian\nVERSION_CODENAME=trixie\n")
	f.write("/proc/sys/kernel/osrelease", "6.9-amd64\n")
	dpkg := []string{"--root=" + f.Root, "--log=/dev/null", "--force-script-chrootless,not-root,bad-path,unsafe-io"}
	f.write("/apt.conf", fmt.Sprintf(`Dir %q; Dir::State::status %q; APT::Sandbox::User "root"; DPkg::Options { "%s"; };`,
		f.Root, f.path("/var/lib/dpkg/status"), strings.Join(dpkg, `"; "`)))
	for name, command := range map[string][]string{
		"apt-get": {"apt-get"}, "apt-cache": {"apt-cache"},
		"dpkg": append([]string{"dpkg"}, dpkg...), "dpkg-query": {"dpkg-query", "--admindir=" + f.path("/var/lib/dpkg")},
	} {
		f.programs[name] = func(_ string, args []string) (string, error) {
			return program.Exec("", "env", slices.Concat([]string{"APT_CONFIG=" + f.path("apt.conf")}, command, args)...)
		}
	}
	// Not every kernel that runs the tests can mount an ISO image.
	f.programs["mount"] = func(_ string, args []string) (string, error) {
		require.Contains(t, args, "loop,ro,nodev,nosuid,noexec")
		return program.Exec("", "xorriso", "-osirrox", "on", "-indev", args[len(args)-2], "-extract", "/", args[len(args)-1])
	}
	f.programs["umount"] = func(string, []string) (string, error) { return "", nil }
	require.NoError(t, f.Run.Do("dpkg", "--install", "--recursive", f.repository("trixie", installed...)))
	return f
}

// repository returns a new folder that is a flat repository, and is named packages.
func (f *fixture) repository(codename string, debs ...deb) string {
	folder := filepath.Join(f.t.TempDir(), "packages")
	writeFile(f.t, folder+"/wanted", "")
	var index string
	for _, d := range debs {
		tree, name := f.t.TempDir(), d.name+"_"+d.version+"_all.deb"
		control := fmt.Sprintf("Package: %s\nVersion: %s\nArchitecture: all\nMaintainer: Test <test@localhost>\n%sDescription: test\n",
			d.name, d.version, d.control)
		writeFile(f.t, tree+"/DEBIAN/control", control)
		writeFile(f.t, tree+"/DEBIAN/postinst", "#!/bin/sh\n"+d.postinst+"\n")
		writeFile(f.t, tree+"/DEBIAN/conffiles", "/etc/"+d.name+".conf\n")
		writeFile(f.t, tree+"/etc/"+d.name+".conf", d.version)
		file := filepath.Join(folder, name)
		storagetest.Run(f.t, "dpkg-deb", "-Znone", "--build", tree, file)
		index += fmt.Sprintf("%sFilename: ./%s\nSize: %d\nSHA256: %s\n\n", control, name, len(contents(file)), checksum(file))
	}
	writeFile(f.t, folder+"/Packages", index)
	writeFile(f.t, folder+"/Release", fmt.Sprintf(
		"Origin: Holdfast\nCodename: %s\nSuite: %[1]s\nVersion: 2.0\nDate: Thu, 01 Jan 2026 00:00:00 UTC\nSHA256:\n %s %d Packages\n",
		codename, checksum(folder+"/Packages"), len(index)))
	return folder
}

// offer makes some packages the machine's only apt source.
func (f *fixture) offer(suite string, debs ...deb) {
	f.write("/etc/apt/sources.list", "deb [trusted=yes] copy:"+f.repository(suite, debs...)+" ./\n")
}

// image returns an ISO image that has a folder.
func (f *fixture) image(folder string) string {
	image := filepath.Join(f.t.TempDir(), "new kit.iso")
	storagetest.Run(f.t, "xorriso", "-as", "mkisofs", "-R", "-o", image, filepath.Dir(folder))
	return image
}

func (f *fixture) packages() string {
	output, err := f.Run("", "dpkg-query", "--show", "--showformat", "${Package}=${Version} ")
	require.NoError(f.t, err)
	return strings.TrimSpace(output)
}

const (
	download    = `{"download": {"kit": %q}}`
	install     = `{"install": {"kit": %q}}`
	downloadDry = `{"dryRun": true, "download": {"kit": %q}}`
)

func TestUpdateFromSources(t *testing.T) {
	f := newDebian(t, deb{name: "holdfast", version: "1"},
		deb{name: "linux-image-6.8-amd64", version: "1"}, deb{name: "linux-image-6.9-amd64", version: "1"},
		deb{name: "linux-image-amd64", version: "1", control: "Depends: linux-image-6.9-amd64\n"})
	f.refused("no apt sources.*kit", download, "")
	f.write("/etc/apt/sources.list", "deb [trusted=yes] copy:"+f.path("missing")+" ./\n")
	f.refused("cannot be fetched.*missing.*kit", download, "")
	require.Contains(t, f.described().RefreshProblem, "cannot be fetched")
	require.Nil(t, f.described().Refreshed)

	f.offer("trixie-security", deb{name: "holdfast", version: "1:2"},
		deb{name: "linux-image-6.10-amd64", version: "1", postinst: `mkdir "$DPKG_ROOT/boot"; echo >"$DPKG_ROOT/boot/vmlinuz-6.10-amd64"`},
		deb{name: "linux-image-amd64", version: "2", control: "Depends: linux-image-6.10-amd64\n"})
	f.done(`{"refresh": {}}`)
	f.called()
	description := f.described()
	require.NotContains(t, f.called(), "apt-get", "the answer is cached")
	require.Empty(t, description.RefreshProblem)
	require.NotNil(t, description.Refreshed)
	var updates []string
	for _, u := range description.Updates {
		updates = append(updates, fmt.Sprint(u.Name, " ", u.Installed, ">", u.Available, " ", u.Security))
	}
	require.ElementsMatch(t, []string{"holdfast 1>1:2 true", "linux-image-6.10-amd64 >1 true", "linux-image-amd64 1>2 true"}, updates)

	f.write("/etc/holdfast.conf", "edited")
	require.EqualValues(t, 3, f.done(download, "").Changes)
	f.done(`{"dryRun": true, "install": {}}`)
	require.Contains(t, f.packages(), "holdfast=1 ")
	require.Equal(t, "Packages changed: 3.", f.done(install, "").Text)
	require.Equal(t, "holdfast=1:2 linux-image-6.10-amd64=1 linux-image-6.9-amd64=1 linux-image-amd64=2", f.packages())
	require.Equal(t, "edited", f.Read("/etc/holdfast.conf"))
	require.Empty(t, f.glob("/var/cache/apt/archives/*.deb"))
	require.Empty(t, f.described().Updates)
	require.True(t, f.described().RebootNeeded)
	require.Zero(t, f.done(download, "").Changes)
}

func TestDescribeWhileAptWorks(t *testing.T) {
	f := newDebian(t, deb{name: "tool", version: "1"})
	f.offer("trixie", deb{name: "tool", version: "2"})
	f.done(`{"refresh": {}}`)
	require.NoError(t, os.Remove(f.path(updatesFile)))
	for _, name := range []string{"lock", "lock-frontend"} {
		file, err := os.Create(f.path("/var/lib/dpkg", name))
		require.NoError(t, err)
		defer file.Close()
		require.NoError(t, unix.FcntlFlock(file.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_WRLCK}))
	}
	updates := f.described().Updates
	require.Len(t, updates, 1)
	require.False(t, updates[0].Security)
}

func TestUpdateFromKit(t *testing.T) {
	f := newDebian(t, deb{name: "holdfast", version: "1"})
	f.offer("trixie", deb{name: "holdfast", version: "3"})
	f.done(`{"refresh": {}}`)
	folder := f.repository("trixie", deb{name: "holdfast", version: "2"}, deb{name: "smartmontools", version: "1"}, deb{name: "other", version: "1"})
	writeFile(t, folder+"/wanted", "holdfast\nsmartmontools\n")
	kit := f.image(folder)
	require.Equal(t, "The kit has Holdfast 2.0.", f.done(downloadDry, kit).Text)
	require.EqualValues(t, 1, f.done(download, kit).Changes)
	f.write(storage.ReceiptFile, "")
	require.EqualValues(t, 2, f.done(download, kit).Changes)
	f.called()
	f.done(install, kit)
	require.Regexp(t, `\numount [^\n]*$`, f.called())
	require.Equal(t, "holdfast=2 smartmontools=1", f.packages())
	require.Equal(t, "3", f.described().Updates[0].Available, "the machine's own lists have stayed")
}

func TestBadKits(t *testing.T) {
	f := newDebian(t, deb{name: "holdfast", version: "1"})
	debs := []deb{{name: "holdfast", version: "2"}, {name: "other", version: "1", postinst: "# to be damaged"}}
	good := []byte(contents(f.image(f.repository("trixie", debs...))))
	for why, image := range map[string][]byte{
		"is not an installation image":    []byte("text"),
		"is damaged: it has only":         good[:len(good)/2],
		"is damaged: the package other ":  bytes.Replace(good, []byte("to be damaged"), []byte("is now broken"), 1),
		"is damaged: .*Hash Sum mismatch": bytes.Replace(good, []byte("test\nFilename"), []byte("tent\nFilename"), 1),
		"is not an update kit":            bytes.Replace(good, []byte("Origin: Holdfast"), []byte("Origin: Somebody"), 1),
		"is for Debian future, .* trixie": bytes.Replace(good, []byte("Codename: trixie"), []byte("Codename: future"), 1),
	} {
		f.write("/bad.iso", string(image))
		f.refused(why, download, f.path("/bad.iso"))
		require.NoDirExists(t, f.path(runFolder, "kit"))
	}
	require.Equal(t, "holdfast=1", f.packages())
}

// A link can lead to a device that never ends, and a FIFO blocks its reader. apt also reads files that the helper does not.
func TestKitFilesAreBounded(t *testing.T) {
	f := newDebian(t, deb{name: "holdfast", version: "1"})
	folder := f.repository("trixie", deb{name: "holdfast", version: "2"})
	link := func(path string) error { return os.Symlink("/dev/null", path) }
	fifo := func(path string) error { return unix.Mkfifo(path, 0o600) }
	large := func(path string) error { return os.WriteFile(path, make([]byte, 4<<20+1), 0o600) }
	for _, c := range []struct {
		file string
		make func(path string) error
		why  string
	}{
		{"Release", link, "Release is not a regular file"},
		{"holdfast_2_all.deb", link, "holdfast_2_all.deb is not a regular file"},
		{"InRelease", link, "InRelease is not a regular file"},
		{"wanted", fifo, "wanted is not a regular file"},
		{"Release", large, "Release is larger than 4 MiB"},
		{"Packages", large, "Packages is larger than 4 MiB"},
	} {
		bad := filepath.Join(t.TempDir(), "packages")
		require.NoError(t, os.CopyFS(bad, os.DirFS(folder)))
		require.NoError(t, os.RemoveAll(filepath.Join(bad, c.file)))
		require.NoError(t, c.make(filepath.Join(bad, c.file)))
		image := f.image(bad)
		for _, job := range []string{download, install} {
			f.refused("is damaged: .*"+c.why, job, image)
		}
	}
	require.Equal(t, "holdfast=1", f.packages())
}

func TestNeverRemovesXen(t *testing.T) {
	f := newDebian(t, deb{name: "xen-utils-4.20", version: "1"}, deb{name: "tool", version: "1", control: "Essential: yes\n"})
	f.offer("trixie", deb{name: "tool", version: "2", control: "Essential: yes\nConflicts: xen-utils-4.20\n"})
	f.refused("would remove the package xen-utils-4.20", download, "")
	require.Contains(t, f.ask(install, "").Error, "would remove")
	require.Equal(t, "tool=1 xen-utils-4.20=1", f.packages())
}

func TestGRUBNeedsItsDisks(t *testing.T) {
	f := newDebian(t, deb{name: "grub-pc", version: "1"}, deb{name: "tool", version: "1"})
	f.programs["debconf-show"] = func(string, []string) (string, error) {
		return "  grub-pc/install_devices_empty: false\n" +
			"* grub-pc/install_devices: /dev/disk/by-id/ata-a, /dev/disk/by-id/ata-b\n  grub-pc/timeout: 5\n", nil
	}
	f.write("/dev/disk/by-id/ata-a", "")
	f.offer("trixie", deb{name: "tool", version: "2"})
	f.done(download, "")
	f.offer("trixie", deb{name: "grub-pc", version: "2"})
	f.refused("its disk /dev/disk/by-id/ata-b is missing", download, "")
	f.write("/dev/disk/by-id/ata-b", "")
	f.done(download, "")
}

func TestFullDisk(t *testing.T) {
	f := newDebian(t, deb{name: "tool", version: "1"})
	f.offer("trixie", deb{name: "tool", version: "2", control: "Installed-Size: 1099511627776\n"})
	f.refused("too full: / has", download, "")

	f.mountSmall("/boot", "40M")
	f.offer("trixie", deb{name: "tool", version: "2"})
	f.done(download, "")
	f.write("/boot/initrd.img-6.9-amd64", strings.Repeat("x", 5<<20))
	f.refused("too full: /boot has 35 MiB of free space, and the update needs at least 37 MiB", download, "")
}

func TestOldKernelsMakeRoom(t *testing.T) {
	f := newDebian(t, deb{name: "tool", version: "1"},
		deb{name: "linux-image-6.8-amd64", version: "1"}, deb{name: "linux-image-6.9-amd64", version: "1"})
	f.write("/var/lib/dpkg/info/linux-image-6.8-amd64.postrm", `#!/bin/sh`+"\n"+`rm -f "$DPKG_ROOT/boot/initrd.img-6.8-amd64"`)
	f.mountSmall("/boot", "40M")
	f.offer("trixie", deb{name: "tool", version: "2"})
	f.done(download, "")
	require.Contains(t, f.packages(), "6.8", "there is room for the fallback")

	f.write("/boot/initrd.img-6.8-amd64", strings.Repeat("x", 5<<20))
	f.done(download, "")
	require.Equal(t, "linux-image-6.9-amd64=1 tool=1", f.packages())
}

func TestFailingPackageIsRepaired(t *testing.T) {
	f := newDebian(t, deb{name: "tool", version: "1"}, deb{name: "dependent", version: "1"})
	failing := deb{name: "tool", version: "2", postinst: `[ -e "$DPKG_ROOT/mended" ] || { echo the cause is this >&2; exit 1; }`}
	f.offer("trixie", failing, deb{name: "dependent", version: "2", control: "Depends: tool (>= 2)\n"})
	f.done(download, "")
	response := f.ask(install, "")
	require.Regexp(t, "^the installation has failed: the cause is this dpkg: error processing package tool .* exit status 1$", response.Error)
	require.False(t, response.Unchanged)
	require.EqualValues(t, 2, f.done(download, "").Changes, "neither is configured")

	f.write("/mended", "")
	f.write("/var/lib/dpkg/updates/0000", "") // as after a power cut
	require.EqualValues(t, 2, f.done(download, "").Changes)
	f.done(install, "")
	require.Zero(t, f.done(download, "").Changes)

	f.offer("trixie", deb{name: "tool", version: "3", postinst: "exit 1"})
	f.done(download, "")
	require.NotEmpty(t, f.ask(install, "").Error)
	f.offer("trixie", deb{name: "tool", version: "4"})
	f.done(download, "")
	f.done(install, "")
	require.Equal(t, "dependent=2 tool=4", f.packages(), "a newer version repairs it too")
}
