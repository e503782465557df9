package qualify

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/base/units"
)

// platform is what a result holds for. It is stored with that.
type platform struct {
	Xen      string `json:"xen"`
	Kernel   string `json:"kernel"`
	CPU      string `json:"cpu"`
	Features string `json:"features,omitempty"` // see hypervisor.Release
}

// machine is what a report says about a host.
type machine struct {
	platform
	Model, Firmware, QEMU, Holdfast string
	CPUs                            uint32
	Memory                          uint64
	Disks, NICs                     []string
}

func (s *Service) read(name string) string {
	text, _ := os.ReadFile(filepath.Join(s.cfg.Root, name)) // what a machine does not tell is left out
	return strings.TrimSpace(string(text))
}

// platform takes Xen's part from the pool's log, so it does not wait for the toolstack.
func (s *Service) platform() (p platform, err error) {
	p.Kernel = s.read("proc/sys/kernel/osrelease")
	for line := range strings.Lines(s.read("proc/cpuinfo")) {
		if key, value, _ := strings.Cut(line, ":"); strings.TrimSpace(key) == "model name" {
			p.CPU = strings.TrimSpace(value)
			break
		}
	}
	err = s.node.Do(func() {
		release := s.node.Release(s.node.Self())
		p.Xen, p.Features = release.Xen, release.Features
	})
	return p, err
}

func (s *Service) inspect(ctx context.Context) (*machine, error) {
	p, err := s.platform()
	if err != nil {
		return nil, err
	}
	xen, err := s.cfg.Hypervisor.Machine(ctx)
	if err != nil {
		return nil, err
	}
	const dmi = "sys/class/dmi/id/"
	m := &machine{
		platform: p, QEMU: xen.DeviceModel, Holdfast: s.cfg.Version, CPUs: xen.CPUs, Memory: xen.Memory,
		Model: strings.TrimSpace(s.read(dmi+"sys_vendor") + " " + s.read(dmi+"product_name")), Firmware: s.read(dmi + "bios_version"),
	}
	m.Disks = s.collect("sys/block/*/device/model", s.read)
	m.NICs = s.collect("sys/class/net/*/device/driver", func(name string) string {
		if driver, err := os.Readlink(filepath.Join(s.cfg.Root, name)); err == nil && filepath.Base(driver) != "vif" {
			return filepath.Base(driver)
		}
		return ""
	})
	return m, nil
}

// collect returns the different values that the files of a pattern have.
func (s *Service) collect(pattern string, value func(name string) string) (values []string) {
	names, _ := fs.Glob(os.DirFS(s.cfg.Root), pattern) // it is well-formed
	for _, name := range names {
		if v := value(name); v != "" && !slices.Contains(values, v) {
			values = append(values, v)
		}
	}
	return values
}

func (m *machine) describe(name string) *v1.QualifiedHost {
	h := &v1.QualifiedHost{Name: name, RunsHvm: m.QEMU != ""}
	for _, fact := range [][2]string{
		{"Model", m.Model}, {"Firmware", m.Firmware}, {"CPU", m.CPU}, {"Logical CPUs", fmt.Sprint(m.CPUs)}, {"Memory", units.Size(m.Memory)},
		{"Disks", strings.Join(m.Disks, ", ")}, {"NIC drivers", strings.Join(m.NICs, ", ")},
		{"Xen", m.Xen}, {"Kernel", m.Kernel}, {"QEMU", m.QEMU}, {"Holdfast", m.Holdfast},
	} {
		h.Facts = append(h.Facts, &v1.QualifiedHost_Fact{Name: fact[0], Value: strings.ToValidUTF8(fact[1], "?")})
	}
	return h
}
