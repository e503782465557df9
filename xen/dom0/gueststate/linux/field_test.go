package linux_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/dom0/gueststate/linux/linuxtest"
)

func declareTypes(g *linuxtest.Guest) {
	member := func(name string, offset int, t linuxtest.Type) linuxtest.Member {
		return linuxtest.Member{Name: name, Offset: offset, Type: t}
	}
	u32, u64 := g.Int(4), g.Typedef("u64", g.Int(8))
	base := g.Struct("base", 16, member("clock", 0, g.Pointer()), member("last", 8, u64))
	g.Typedef("base_t", g.Const(base))
	g.Struct("keeper", 104,
		linuxtest.Member{Name: "flag", Type: u32, Bits: 1},
		member("mono", 8, g.Const(base)),
		member("bases", 24, g.Array(base, 2)),
		member("", 56, g.Union("", 8, member("", 0, g.Struct("", 8, member("high", 4, u32))))),
		member("grid", 64, g.Array(g.Array(u32, 5), 2)),
		member("flexible", 104, g.Array(base, 0)),
		member("outside", 100, u64),
		member("dangling", 0, 9999))
	for range 2 {
		g.Struct("same", 8, member("a", 4, u32))
	}
	g.Struct("shared", 8, member("a", 0, u32), member("port", 4, u32))
	g.Struct("shared", 8, member("a", 4, u32))
	g.Typedef("loop", g.Int(1)+1)
	g.Struct("nest", 8, member("", 0, g.Int(1)+1))
	g.Typedef("huge", g.Array(g.Array(u64, 1<<30), 1<<30))
}

var fieldCases = []struct {
	name, path   string
	offset, size uint64
	err          string
}{
	{name: "keeper", size: 104},
	{name: "u64", size: 8},
	{name: "base", path: "clock", size: 8},
	{name: "base_t", path: "last", offset: 8, size: 8},
	{name: "keeper", path: "mono.last", offset: 16, size: 8},
	{name: "keeper", path: "bases", offset: 24, size: 32},
	{name: "keeper", path: "bases[1].last", offset: 48, size: 8},
	{name: "keeper", path: "high", offset: 60, size: 4},
	{name: "keeper", path: "grid[1][2]", offset: 92, size: 4},
	{name: "keeper", path: "flexible", offset: 104},
	{name: "same", path: "a", offset: 4, size: 4},
	{name: "keep", err: "its kernel has no struct keep"},
	{name: "keeper", path: "last", err: `its kernel has no usable keeper.last: there is no member "last"`},
	{name: "keeper", path: "mono.", err: "no member"},
	{name: "keeper", path: "mono.clock.last", err: "no member"},
	{name: "keeper", path: "flag", err: "bit field"},
	{name: "keeper", path: "bases[2]", err: "has 2 elements"},
	{name: "keeper", path: "bases[-1]", err: "malformed index"},
	{name: "keeper", path: "bases[1", err: "malformed index"},
	{name: "keeper", path: "mono[0]", err: "not an array"},
	{name: "keeper", path: "outside", err: "outside the struct"},
	{name: "keeper", path: "dangling", err: "does not exist"},
	{name: "shared", path: "a", err: "several different types"},
	{name: "shared", path: "port", err: "several different types"},
	{name: "loop", err: "nested too deeply"},
	{name: "nest", path: "a", err: "nested too deeply"},
	{name: "huge", err: "too large"},
}

func TestField(t *testing.T) {
	g := linuxtest.New(linuxtest.Options{})
	declareTypes(g)
	k := open(t, g)
	for _, c := range fieldCases {
		t.Run(c.name+"."+c.path, func(t *testing.T) {
			offset, size, err := k.Field(c.name, c.path)
			if c.err != "" {
				require.ErrorContains(t, err, c.err)
				return
			}
			require.NoError(t, err)
			require.Equal(t, []uint64{c.offset, c.size}, []uint64{offset, size})
		})
	}

	offset, size, err := k.FieldWith("shared", "port", "a")
	require.NoError(t, err)
	require.Equal(t, []uint64{0, 4}, []uint64{offset, size})
	_, _, err = k.FieldWith("shared", "a", "a")
	require.ErrorContains(t, err, "several different types")
	_, _, err = k.FieldWith("shared", "b", "a")
	require.EqualError(t, err, "its kernel has no struct shared with a member b")
}

func TestFieldBoundsItsSearch(t *testing.T) {
	g := linuxtest.New(linuxtest.Options{})
	inner := g.Int(4)
	for range 20 { // 10^20 anonymous members, within the limit on depth
		inner = g.Union("", 4, slices.Repeat([]linuxtest.Member{{Type: inner}}, 10)...)
	}
	g.Typedef("wide", inner)
	_, _, err := open(t, g).Field("wide", "a")
	require.ErrorContains(t, err, "nested too deeply")
}
