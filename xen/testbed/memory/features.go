package memory

import (
	"cmp"
	"strings"
	"sync"

	"holdfast/xen/hypervisor/featureset"
)

// cpuFeatures are a domain's. As on Xen, it is created with those of its host, and a twin takes those of its guest that its host has.
type cpuFeatures struct {
	mu           sync.Mutex
	visible      string
	checkpointed string
}

// CPUFeatures returns those that the guest sees.
func (d *Domain) CPUFeatures() (string, error) {
	d.cpu.mu.Lock()
	defer d.cpu.mu.Unlock()
	return d.cpu.visible, nil
}

func (t twin) MissingFeatures() ([]string, error) {
	t.d.cpu.mu.Lock()
	defer t.d.cpu.mu.Unlock()
	return featureset.Parse(t.d.cpu.checkpointed).Subtract(featureset.Parse(t.d.cpu.visible)).Names(), nil
}

// describePlatform returns the guest's name, and its features in a second line if they are known.
func (d *Domain) describePlatform() []byte {
	features, _ := d.CPUFeatures()
	return []byte(strings.TrimSuffix(d.name+"\n"+features, "\n"))
}

func (d *Domain) takePlatform(platform []byte) {
	name, features, known := strings.Cut(string(platform), "\n")
	d.platform.Store(name)
	if !known {
		return
	}
	d.host.mu.Lock()
	offered := featureset.Parse(cmp.Or(d.host.machine.MaxFeatures, d.host.machine.Features))
	d.host.mu.Unlock()

	d.cpu.mu.Lock()
	defer d.cpu.mu.Unlock()
	d.cpu.checkpointed = features
	d.cpu.visible = featureset.Parse(features).Intersect(offered).String()
}
