package linux_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/dom0/gueststate/linux"
	"holdfast/xen/dom0/gueststate/linux/linuxtest"
	"holdfast/xen/hypervisor/state"
)

func declareModules(g *linuxtest.Guest) {
	lock := g.Struct("lock", 8, linuxtest.Member{Name: "owner", Offset: 4, Type: g.Int(4)})
	g.Struct("ring", 8)
	g.Module("driver_extra", func() { g.Struct("extra", 4) })
	g.Module("driver", func() {
		inner := g.Struct("", 16, linuxtest.Member{Name: "lock", Offset: 8, Type: lock})
		g.Struct("ring", 32, linuxtest.Member{Name: "inner", Offset: 16, Type: inner})
	})
}

func TestModule(t *testing.T) {
	g := linuxtest.New(linuxtest.Options{})
	declareModules(g)
	k := open(t, g)
	field := func(k *linux.Kernel, name, path string) []uint64 {
		offset, size, err := k.Field(name, path)
		require.NoError(t, err)
		return []uint64{offset, size}
	}
	driver, err := k.Module(&volatile{guest: g}, "driver")
	require.NoError(t, err)
	require.Equal(t, []uint64{28, 4}, field(driver, "ring", "inner.lock.owner"))
	require.Equal(t, []uint64{4, 4}, field(driver, "lock", "owner"))
	require.Equal(t, []uint64{0, 8}, field(k, "ring", ""), "the kernel is unchanged")
	_, _, err = driver.Field("extra", "")
	require.ErrorContains(t, err, "no struct extra")

	extra, err := driver.Module(g, "driver_extra")
	require.NoError(t, err)
	require.Equal(t, []uint64{0, 4}, field(extra, "extra", ""))
	require.Equal(t, []uint64{0, 8}, field(extra, "ring", ""))

	_, err = k.Module(g, "other")
	require.EqualError(t, err, "its kernel has not loaded a module other with BTF")
	require.ErrorIs(t, err, linux.ErrNoTables)

	g = linuxtest.New(linuxtest.Options{})
	_, err = open(t, g).Module(g, "driver")
	require.ErrorContains(t, err, "CONFIG_DEBUG_INFO_BTF_MODULES")
	require.ErrorIs(t, err, linux.ErrNoTables)
}

func TestModuleInAChangingList(t *testing.T) {
	g := linuxtest.New(linuxtest.Options{})
	declareModules(g)
	b := boot(t, g)
	head := b.symbol("btf_modules")
	first, err := b.kernel.Space(g).Uint64(head)
	require.NoError(t, err)

	_, err = b.kernel.Module(&volatile{guest: g, before: func(f state.Frame) error {
		if f == state.Frame(g.Physical(first)/state.PageBytes) {
			g.PutUint64(head, head)
		}
		return nil
	}}, "driver")
	require.ErrorContains(t, err, "was unloaded")

	g.PutUint64(head, first)
	for next, want := range map[uint64]string{first: "does not end", 0xdead000000000100: "not canonical"} {
		g.PutUint64(first, next)
		_, err = b.kernel.Module(g, "driver")
		require.ErrorContains(t, err, want)
	}
}
