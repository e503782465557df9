package dom0

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"

	"holdfast/xen/hypervisor"
	"holdfast/xen/hypervisor/xlcfg"
)

// The toolstack's own places.
const (
	settingsFile = "/etc/xen/xl.conf"
	autoFolder   = "/etc/xen/auto"
)

// models are where distributions have Xen's QEMU.
var models = []string{
	"/usr/libexec/xen-qemu-system-i386.distrib", // the package holdfast-qemu has a wrapper in its place, which no update of QEMU changes
	"/usr/libexec/xen-qemu-system-i386", "/usr/lib/xen*/bin/qemu-system-i386", "/usr/libexec/xen*/bin/qemu-system-i386", "/usr/lib64/xen*/bin/qemu-system-i386",
	"/usr/bin/qemu-system-i386",
}

// Machine asks the toolstack what the host has.
func (h *Dom0) Machine(ctx context.Context) (hypervisor.Machine, error) {
	said, err := h.tools.Info(ctx)
	if err != nil {
		return hypervisor.Machine{}, err
	}
	settings, err := os.ReadFile(settingsFile)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return hypervisor.Machine{}, err
	}
	m := describe(said, string(settings))
	m.DeviceModel = h.model.version(ctx, models)
	m.UEFI = usesPackagedFirmware()
	err = h.describeProcessor(&m.Release, said["cpu_mhz"])
	return m, err
}

// describe reads what "xl info" says, and the toolstack's settings.
func describe(said map[string]string, settings string) hypervisor.Machine {
	return hypervisor.Machine{
		Release: hypervisor.Release{Xen: said["xen_version"], Processor: said["hw_caps"]}, Memory: mebibytes(said["total_memory"]), Free: mebibytes(said["free_memory"]),
		Balloons: balloons(settings, said["xen_commandline"]), CPUs: uint32(number(said["nr_cpus"])),
	}
}

// mebibytes returns a number of MiB in bytes, 0 if it is none.
func mebibytes(text string) uint64 {
	n, err := strconv.ParseUint(text, 10, 32)
	if err != nil {
		return 0
	}
	return n << 20
}

// fixed finds the option that gives dom0 its memory for good.
var fixed = regexp.MustCompile(`(^|\s)dom0_mem=`)

// balloons reports whether the toolstack changes dom0's memory. It decides so itself if nothing is set.
func balloons(settings, commandline string) bool {
	c, err := xlcfg.Parse(settings)
	if err != nil {
		c = nil // the toolstack warns, and goes on without them
	}
	switch strings.ToLower(c.Text("autoballoon")) {
	case "on", "1":
		return true
	case "off", "0":
		return false
	}
	return !fixed.MatchString(commandline)
}

var versionNumber = regexp.MustCompile(`version (\d+(\.\d+)+)`)

// deviceModel is the host's QEMU. Its version is asked for anew only when its file has changed, because the program takes long to start.
type deviceModel struct {
	mu   sync.Mutex
	file fs.FileInfo
	said string
}

// version returns it for the first of the places that has one, or nothing.
func (m *deviceModel) version(ctx context.Context, places []string) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, pattern := range places {
		found, err := filepath.Glob(pattern)
		if err != nil || len(found) == 0 {
			continue
		}
		file, err := os.Stat(found[0])
		if err == nil && m.file != nil && os.SameFile(file, m.file) && file.ModTime().Equal(m.file.ModTime()) {
			return m.said
		}
		said, failure := exec.CommandContext(ctx, found[0], "--version").Output()
		if number := versionNumber.FindSubmatch(said); err == nil && failure == nil && number != nil {
			m.file, m.said = file, string(number[1])
			return m.said
		}
	}
	return ""
}

// Boots looks through the folder of the guests that the toolstack's boot script starts.
func (h *Dom0) Boots(name string) (string, error) { return boots(autoFolder, name) }

func boots(folder, name string) (string, error) {
	files, err := os.ReadDir(folder)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	for _, file := range files {
		path := filepath.Join(folder, file.Name())
		text, err := os.ReadFile(path)
		if err != nil {
			continue // a link to nothing, or a folder: nothing is started by it
		}
		if c, err := xlcfg.Parse(string(text)); err == nil && c.Text("name") == name {
			return path, nil
		}
	}
	return "", nil
}
