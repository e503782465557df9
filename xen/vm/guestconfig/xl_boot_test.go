package guestconfig

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/xen/hypervisor"
)

func TestBootOrder(t *testing.T) {
	const hvm = "type = 'hvm'\n"
	toolstack := XL(nil)
	parse := func(config string) *Spec {
		spec, err := toolstack.Parse(hypervisor.Definition{Config: config})
		require.NoError(t, err)
		return spec
	}
	for _, c := range []struct {
		config, had, asked string
		changes            []string
	}{
		{hvm, BootDisk, BootDisc, []string{"boot from the disc first"}},
		{hvm, BootDisk, BootDisk, nil},
		{hvm + "boot = 'c'\n", BootDisk, BootDisk, nil},
		{hvm + "boot = 'dc'\n", BootDisc, BootDisk, []string{"boot from the disk first"}},
		{hvm + "boot = 'nc'\n", "", BootDisk, []string{"boot from the disk first"}},
	} {
		edited, err := toolstack.Edit(c.config, Edit{Boot: c.asked})
		require.NoError(t, err)
		before, after := parse(c.config), parse(edited)
		assert.Equal(t, c.had, before.Boot, c.config)
		assert.Equal(t, c.asked, after.Boot, edited)
		assert.Equal(t, c.changes, Changes(toolstack, before, after), edited)
	}

	for _, config := range []string{"type = 'pvh'\n", hvm + "kernel = '/boot/vmlinuz'\n"} {
		assert.Empty(t, parse(config).Boot)
		_, err := toolstack.Edit(config, Edit{Boot: BootDisc})
		assert.ErrorContains(t, err, "has no boot order")
	}
	_, err := toolstack.Edit(hvm, Edit{Boot: "dc"})
	assert.ErrorContains(t, err, "Use disk or disc")
}
