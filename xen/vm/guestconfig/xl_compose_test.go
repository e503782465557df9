package guestconfig

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/xen/hypervisor"
	"holdfast/xen/hypervisor/xlcfg"
)

func TestPresetsWorkAtEveryLevel(t *testing.T) {
	for _, os := range []string{xlcfg.Linux, xlcfg.Windows} {
		disks := []Disk{{Name: "xvda", Target: "/a"}, {Name: "xvdb", Target: "/b"}, {Name: "xvdc", Target: "/c"}}
		config, err := XL(nil).Compose(Template{Name: "new", OS: os, MemoryMiB: 512, VCPUs: 2, Disks: disks, Bridges: []string{"", "br1"}})
		require.NoError(t, err)
		spec, err := ParseNew(XL(nil), "new", config)
		require.NoError(t, err)
		for _, level := range []model.Level{model.LevelNone, model.LevelRestart, model.LevelHA, model.LevelFT} {
			assert.NoError(t, spec.Check(level), os)
		}
		for _, name := range spec.DiskNames() {
			assert.NoError(t, spec.CheckNewDisk(name), "no disk takes the place of the CD drive")
		}
		parsed, err := xlcfg.Parse(config)
		require.NoError(t, err)
		assert.Empty(t, spec.Gains)
		assert.Empty(t, parsed.HostAccess(), "it opens no port in dom0, and a backup of it can be restored as a new VM")
		assert.NotEmpty(t, parsed.LeanE1000Options())
	}
}

func TestOnlyDiscDiffers(t *testing.T) {
	const config = "name = 'db'\nmemory = 64 # little\ndisk = [ '/dev/vg/db,raw,xvda,rw', 'file:/old.iso,hdc:cdrom,r', ',hdd:cdrom,r' ]\n"
	edited := func(e Edit) hypervisor.Definition {
		text, err := XL(nil).Edit(config, e)
		require.NoError(t, err)
		return hypervisor.Definition{Config: text}
	}
	before, inserted, ejected := edited(Edit{}), edited(Edit{Disc: new("/a b.iso")}), edited(Edit{Disc: new("")})
	assert.True(t, OnlyDiscDiffers(XL(nil), before, inserted))
	assert.True(t, OnlyDiscDiffers(XL(nil), inserted, ejected))
	assert.True(t, OnlyDiscDiffers(XL(nil), ejected, inserted))
	assert.False(t, OnlyDiscDiffers(XL(nil), before, edited(Edit{Disc: new(""), MemoryMiB: 128})))
	assert.False(t, OnlyDiscDiffers(XL(nil), inserted, edited(Edit{Disc: new("/a b.iso"), RemoveDisks: []string{"hdd"}})))
}
