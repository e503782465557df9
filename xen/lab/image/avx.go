package image

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
)

// No emulator that starts Xen's guests lets a hypervisor intercept XSETBV. Xen then never learns that a guest has enabled AVX, and
// does not switch those registers between domains. The lab therefore compiles Debian 12's QEMU with the check for that intercept.
const (
	translator = "target/i386/tcg/translate.c"
	// xsetbvCase begins the translation of the instruction. The intercept goes before its first privilegeCheck, which precedes xsetbvCall.
	xsetbvCase     = "case 0xd1: /* xsetbv */"
	privilegeCheck = "if (!check_cpl0(s))"
	xsetbvCall     = "gen_helper_xsetbv("
	// intercept has the exit code VMEXIT_XSETBV of AMD's manual, volume 2, appendix C.
	intercept = "gen_update_cc_op(s); gen_update_eip_cur(s); gen_svm_check_intercept(s, 0x8d);\n"
)

// avxDevices are those of the lab's machines, by their names in QEMU's Kconfig.
var avxDevices = []string{"I440FX", "VIRTIO_PCI", "VIRTIO_NET", "VIRTIO_BLK", "VIRTIO_SERIAL", "WDT_IB6300ESB", "SERIAL_ISA", "HPET"}

// avxOptions configure QEMU without anything else. Its firmware is that of the installed QEMU.
var avxOptions = []string{
	"--target-list=x86_64-softmmu", "--without-default-features", "--enable-tcg", "--without-default-devices", "--with-devices-x86_64=lab",
	"--with-git-submodules=ignore", "--disable-install-blobs", "--disable-debug-info", "--disable-werror",
	"--firmwarepath=/usr/share/qemu:/usr/share/seabios",
}

// BuildAVXEmulator returns the path of an emulator in which Xen and its guests can use AVX. If the cache has none, it compiles one from
// Debian's source package. Options.Program and Options.Refresh are not used.
func BuildAVXEmulator(ctx context.Context, o Options) (string, error) {
	held, err := o.take(ctx)
	if err != nil {
		return "", err
	}
	defer held.Release()
	dir := filepath.Join(o.Cache, "emulators-avx", digest(intercept, avxDevices, avxOptions))
	program := filepath.Join(dir, emulatorStart)
	if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) {
		Touch(dir)
		return program, err
	}
	for _, tool := range []string{"dpkg-source", "cc", "meson", "ninja", "pkg-config"} {
		if _, err := exec.LookPath(tool); err != nil {
			return "", fmt.Errorf("%w: %s, to compile an emulator with AVX; \"make lab-avx-deps\" installs it", ErrTool, tool)
		}
	}
	if err := EnoughSpace(o.Cache, "a build", buildSpace); err != nil {
		return "", err
	}
	work := filepath.Join(filepath.Dir(dir), "building-"+filepath.Base(dir))
	defer os.RemoveAll(work)
	made := filepath.Join(work, "made")
	if err := os.MkdirAll(made, 0o755); err != nil {
		return "", err
	}
	source, err := fetchQEMU(ctx, o, work)
	if err != nil {
		return "", err
	}
	o.Say("compiling QEMU with AVX; this takes about ten minutes of CPU time")
	if err := compileQEMU(ctx, source); err != nil {
		return "", err
	}
	if err := os.Rename(filepath.Join(source, "build", emulatorStart), filepath.Join(made, emulatorStart)); err != nil {
		return "", err
	}
	if err := os.Rename(made, dir); err != nil {
		return "", err
	}
	return program, Prune(filepath.Dir(dir), 1)
}

// fetchQEMU unpacks Debian 12's source package below work, and returns its folder.
func fetchQEMU(ctx context.Context, o Options, work string) (string, error) {
	a := &apt{dir: filepath.Join(work, "apt"), mirror: o.Mirror, source: true}
	if err := a.prepare(); err != nil {
		return "", err
	}
	o.Say("fetching the source package of QEMU from %s", o.Mirror)
	for _, args := range [][]string{{"-qq", "update"}, {"-qq", "--only-source", "source", "qemu"}} {
		if _, err := a.run(ctx, work, args...); err != nil {
			return "", err
		}
	}
	found, err := filepath.Glob(filepath.Join(work, "qemu-*"))
	if err != nil || len(found) != 1 {
		return "", fmt.Errorf("%w: apt-get did not unpack one source tree of QEMU, but %q", ErrPackage, found)
	}
	return found[0], nil
}

// compileQEMU changes and compiles a source tree.
func compileQEMU(ctx context.Context, source string) error {
	text, err := os.ReadFile(filepath.Join(source, translator))
	if err != nil {
		return err
	}
	changed, err := interceptXSETBV(string(text))
	if err != nil {
		return err
	}
	devices := "CONFIG_" + strings.Join(avxDevices, "=y\nCONFIG_") + "=y\n"
	for name, text := range map[string]string{translator: changed, "configs/devices/x86_64-softmmu/lab.mak": devices} {
		if err := os.WriteFile(filepath.Join(source, name), []byte(text), 0o644); err != nil {
			return err
		}
	}
	if err := runTool(ctx, "env", append([]string{"-C", source, "./configure"}, avxOptions...)...); err != nil {
		return fmt.Errorf("configuring QEMU, whose libraries \"make lab-avx-deps\" installs: %w", err)
	}
	return runTool(ctx, "ninja", "-C", filepath.Join(source, "build"), fmt.Sprint("-j", runtime.GOMAXPROCS(0)), emulatorStart)
}

// interceptXSETBV adds the intercept to the text of the translator. It refuses a text that is not as expected.
func interceptXSETBV(text string) (string, error) {
	_, rest, _ := strings.Cut(text, xsetbvCase)
	body, _, found := strings.Cut(rest, xsetbvCall)
	if !found || strings.Count(text, xsetbvCase) != 1 || strings.Count(body, privilegeCheck) != 1 ||
		strings.Contains(body, "case ") || strings.Contains(body, "intercept") {
		return "", fmt.Errorf("%w: %s of Debian's QEMU does not translate XSETBV as version 7.2 does; adapt xen/lab/image/avx.go", ErrPackage, translator)
	}
	at := len(text) - len(rest) + strings.Index(body, privilegeCheck)
	return text[:at] + intercept + text[at:], nil
}
