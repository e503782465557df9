package image

import (
	"context"
	"errors"
	"os"
	"path/filepath"

	"holdfast/xen/base/cpio"
)

// emulator is Debian's QEMU with all that it needs, the C library too: so it runs on any Linux.
var emulator = recipe{
	Packages: []string{"qemu-system-x86"},
	Skip:     needless,
	Files: []string{
		"usr/bin/qemu-system-x86_64", "usr/lib/x86_64-linux-gnu/qemu/accel-*", "usr/share/seabios",
		"usr/share/qemu/*.bin", "usr/share/qemu/*.rom", "usr/share/qemu/keymaps/en-us",
	},
	Links: [][2]string{{"lib", "usr/lib"}, {"lib64", "usr/lib64"}},
	Texts: [][2]string{{emulatorStart, `#!/bin/sh
# QEMU looks for its files beside the program that runs, and that is the dynamic linker here.
here=$(dirname "$(readlink -f "$0")")
export QEMU_MODULE_DIR="$here/usr/lib/x86_64-linux-gnu/qemu"
exec "$here/lib64/ld-linux-x86-64.so.2" --library-path "$here/usr/lib/x86_64-linux-gnu" --argv0 qemu-system-x86_64 \
  "$here/usr/bin/qemu-system-x86_64" -L "$here/usr/share/qemu" -L "$here/usr/share/seabios" "$@"
`}},
}

// emulatorStart is the file that starts the emulator.
const emulatorStart = "qemu-system-x86_64"

// BuildEmulator returns the path of an emulator that the cache has, making it if it has none.
func BuildEmulator(ctx context.Context, o Options) (string, error) {
	held, err := o.take(ctx)
	if err != nil {
		return "", err
	}
	defer held.Release()
	b := newBuilder(o)
	packages, err := b.packages(ctx, "lock-emulator.json", emulator)
	if err != nil {
		return "", err
	}
	dir := filepath.Join(o.Cache, "emulators", digest(packages, emulator))
	program := filepath.Join(dir, emulatorStart)
	if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) {
		Touch(dir)
		return program, err
	}
	err = b.whole(ctx, dir, "QEMU", packages, func(all files, _, made string) error {
		tree := &cpio.Tree{}
		if err := fill(ctx, tree, emulator, all); err != nil {
			return err
		}
		if err := errors.Join(os.Mkdir(made, 0o755), tree.Unpack(made)); err != nil {
			return err
		}
		return os.Chmod(filepath.Join(made, emulatorStart), 0o755)
	})
	if err != nil {
		return "", err
	}
	return program, Prune(filepath.Dir(dir), 1)
}
