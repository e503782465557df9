package pkg

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func mustRun(t *testing.T, program string, args ...string) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), program, args...).CombinedOutput()
	require.NoError(t, err, "%s", out)
	return strings.TrimSpace(string(out))
}

// buildQEMUPackage returns the file of holdfast-qemu.
func buildQEMUPackage(t *testing.T) string {
	for _, tool := range []string{"x86_64-linux-gnu-gcc", "dpkg-deb"} {
		if _, err := exec.LookPath(tool); err != nil {
			t.Skip("needs", tool)
		}
	}
	return mustRun(t, "sh", "qemu/build.sh", t.TempDir())
}

// BenchmarkGrowth of package devicemodel has the real QEMU. This test also has those that a later update may bring.
func TestLibraryFreesOnlyLeakedTimers(t *testing.T) {
	folder := t.TempDir()
	mustRun(t, "dpkg-deb", "--extract", buildQEMUPackage(t), folder)
	libraries, qemu := filepath.Join(folder, "libraries.so"), filepath.Join(folder, "qemu")
	mustRun(t, "x86_64-linux-gnu-gcc", "-shared", "-fPIC", "-o", libraries, "testdata/qemu/libraries.c")
	mustRun(t, "x86_64-linux-gnu-gcc", "-o", qemu, "testdata/qemu/qemu.c", libraries)

	require.Equal(t, "1001", mustRun(t, qemu, "leaks"), "without the library")
	preload := "LD_PRELOAD=" + filepath.Join(folder, "usr/lib/holdfast/qemu-free-timers.so")
	for kind, blocks := range map[string]string{"leaks": "2", "pending": "12", "frees": "2", "keeps": "2", "several": "1001"} {
		require.Equal(t, blocks, mustRun(t, "env", preload, qemu, kind), kind)
	}
}

func TestUpdatesOfQEMUKeepTheWrapper(t *testing.T) {
	const program = "usr/libexec/xen-qemu-system-i386"
	deb, root := buildQEMUPackage(t), t.TempDir()
	dpkg := func(args ...string) {
		options := []string{"--root", root, "--log=/dev/null", "--force-not-root", "--force-script-chrootless", "--force-depends", "--force-bad-path"}
		mustRun(t, "dpkg", append(options, args...)...)
	}
	installQEMU := func(version string) {
		files := &computer{t: t, root: t.TempDir()}
		files.write("tree/"+program, version)
		files.write("tree/DEBIAN/control", "Package: qemu-system-xen\nArchitecture: all\nMaintainer: none\nDescription: none\nVersion: "+version+"\n")
		mustRun(t, "dpkg-deb", "--root-owner-group", "--build", filepath.Join(files.root, "tree"), filepath.Join(files.root, "qemu.deb"))
		dpkg("--install", filepath.Join(files.root, "qemu.deb"))
	}
	read := func(file string) string {
		text, err := os.ReadFile(filepath.Join(root, file))
		require.NoError(t, err)
		return string(text)
	}
	require.NoError(t, os.MkdirAll(filepath.Join(root, "var/lib/dpkg"), 0o755))

	installQEMU("1")
	dpkg("--install", deb)
	installQEMU("2")
	dpkg("--install", deb)
	require.Contains(t, read(program), "exec /"+program+".distrib")
	require.Equal(t, "2", read(program+".distrib"))

	dpkg("--remove", "holdfast-qemu")
	require.Equal(t, "2", read(program))
}
