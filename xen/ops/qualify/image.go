package qualify

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"holdfast/xen/base/cpio"
	"holdfast/xen/disk/staging"
)

// program is where the package installs the guest's first process.
const program = "usr/lib/holdfast/holdfast-probe"

// drivers are the modules that the guest needs, unless they are built in.
var drivers = []string{"xen-blkfront", "xen-netfront"}

// prepare builds the guest's image, and describes this host.
func (s *Service) prepare(ctx context.Context, _ *none) (*machine, error) {
	if s.cfg.Root == "" {
		return nil, errors.New("it is simulated, and has no kernel for a probe guest")
	}
	m, err := s.inspect(ctx)
	if err != nil {
		return nil, err
	}
	s.files.Lock()
	defer s.files.Unlock()
	if err := errors.Join(s.removeFiles(ctx), buildImage(ctx, s.cfg.Root, m.Kernel, s.cfg.State)); err != nil {
		return nil, fmt.Errorf("cannot build the probe guest: %w", err)
	}
	return m, nil
}

// buildImage writes the kernel of a release, as it is installed below root, and an initial RAM file system for it to a folder.
func buildImage(ctx context.Context, root, release, folder string) error {
	modules := filepath.Join(root, "lib/modules", release)
	kernel, err := os.ReadFile(filepath.Join(root, "boot/vmlinuz-"+release))
	if err != nil {
		var other error
		if kernel, other = os.ReadFile(filepath.Join(modules, "vmlinuz")); other != nil {
			return fmt.Errorf("%w. If the running kernel was removed, reboot the host first", err)
		}
	}
	tree := &cpio.Tree{}
	first, err := cpio.FromPath(filepath.Join(root, program))
	if err != nil {
		return fmt.Errorf("%w. It belongs to the package holdfast", err)
	}
	var ramdisk bytes.Buffer
	if err := errors.Join(tree.File("init", 0o755, first), addModules(ctx, tree, modules)); err != nil {
		return err
	}
	if err := tree.Write(&ramdisk); err != nil {
		return err
	}
	// Nothing uses them before they are complete, and a temporary file could be left behind.
	kernelPath, ramdiskPath := filepath.Join(folder, kernelFile), filepath.Join(folder, ramdiskFile)
	if err := errors.Join(os.WriteFile(kernelPath, kernel, 0o600), os.WriteFile(ramdiskPath, ramdisk.Bytes(), 0o600)); err != nil {
		return err
	}
	return staging.Sync(kernelPath, ramdiskPath, folder)
}

// addModules adds the drivers and what they depend on, with names that sort in the order of loading.
func addModules(ctx context.Context, tree *cpio.Tree, folder string) error {
	files, err := moduleFiles(folder)
	for i, file := range files {
		name, content, err := readModule(ctx, filepath.Join(folder, file))
		if err == nil {
			err = tree.File(fmt.Sprintf("modules/%02d-%s", i, name), 0o644, cpio.FromBytes(content))
		}
		if err != nil {
			return err
		}
	}
	return err
}

// moduleFiles reads modules.dep(5), where a module's line has all that it needs, the last to be loaded first.
func moduleFiles(folder string) (files []string, err error) {
	index, err := os.ReadFile(filepath.Join(folder, "modules.dep"))
	if err != nil {
		return nil, err
	}
	builtIn, _ := os.ReadFile(filepath.Join(folder, "modules.builtin")) // without it, every driver has to be a module
	for _, driver := range drivers {
		needs := findModule(index, driver)
		if needs == nil && findModule(builtIn, driver) == nil {
			return nil, fmt.Errorf("the kernel %s has no driver %s", filepath.Base(folder), driver)
		}
		for _, file := range slices.Backward(needs) {
			if !slices.Contains(files, file) {
				files = append(files, file)
			}
		}
	}
	return files, nil
}

// findModule returns the files in a module's line of an index, or nil.
func findModule(index []byte, module string) []string {
	for line := range strings.Lines(string(index)) {
		file, _, _ := strings.Cut(line, ".ko")
		if strings.ReplaceAll(path.Base(file), "_", "-") == module {
			return strings.Fields(strings.Replace(line, ":", " ", 1))
		}
	}
	return nil
}

var decompressors = map[string]string{".gz": "gzip", ".xz": "xz", ".zst": "zstd"}

// readModule decompresses a module if the host has the program for that. Otherwise the guest's kernel has to, which only newer ones can.
func readModule(ctx context.Context, file string) (name string, content []byte, err error) {
	tool, err := exec.LookPath(decompressors[filepath.Ext(file)])
	if err != nil {
		content, err = os.ReadFile(file)
		return filepath.Base(file), content, err
	}
	if content, err = exec.CommandContext(ctx, tool, "-dc", file).Output(); err != nil {
		return "", nil, fmt.Errorf("decompress %s: %w", file, err)
	}
	return strings.TrimSuffix(filepath.Base(file), filepath.Ext(file)), content, nil
}
