package linux_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/dom0/gueststate/linux/linuxtest"
)

const vmalloc = 0xffffc90000000000

func TestPhysical(t *testing.T) {
	const pat = 1 << 12 // in the entry of a huge page, no part of the address
	for _, five := range []bool{false, true} {
		g := linuxtest.New(linuxtest.Options{FiveLevels: five})
		g.Map(vmalloc, 0x7000, 4<<10)
		g.Map(vmalloc+2<<20, 6<<20|pat, 2<<20)
		g.Map(vmalloc+1<<30, 5<<30|pat, 1<<30)
		space := open(t, g).Space(g)
		for virtual, want := range map[uint64]uint64{
			vmalloc + 0xfff:              0x7fff,
			vmalloc + 2<<20 + 0x122345:   6<<20 + 0x122345,
			vmalloc + 1<<30 + 0x12344678: 5<<30 + 0x12344678,
		} {
			physical, err := space.Physical(virtual)
			require.NoError(t, err)
			require.Equal(t, want, physical)
		}
		_, err := space.Physical(vmalloc + 0x1000)
		require.ErrorContains(t, err, "not mapped")
		_, err = space.Physical(vmalloc &^ (1 << 60))
		require.ErrorContains(t, err, "not canonical")
		_, err = space.Physical(1 << 50)
		require.ErrorContains(t, err, map[bool]string{false: "not canonical", true: "not mapped"}[five])
	}
}

func TestReadAcrossPages(t *testing.T) {
	g := linuxtest.New(linuxtest.Options{})
	g.Map(vmalloc, 0x7000, 4<<10)
	g.Map(vmalloc+0x1000, 0x3000, 4<<10)
	g.Map(1<<64-0x1000, 0x7000, 4<<10)
	g.Map(0, 0x3000, 4<<10)
	copy(g.Memory[0x7ffd:], "abc")
	copy(g.Memory[0x3000:], "defgh")
	copy(g.Memory[0x3ffd:], "yz\x00")
	space := open(t, g).Space(&volatile{guest: g})

	var word uint64
	var err error
	require.Zero(t, testing.AllocsPerRun(10, func() { word, err = space.Uint64(vmalloc + 0xffd) }))
	require.NoError(t, err)
	require.Equal(t, uint64(0x6867666564636261), word)
	require.ErrorContains(t, space.Read(vmalloc+0x1ffd, make([]byte, 4)), "not mapped")
	require.ErrorContains(t, space.Read(1<<64-3, make([]byte, 4)), "end of the address space")

	text, err := space.String(vmalloc+0xffd, 8)
	require.NoError(t, err)
	require.Equal(t, "abcdefgh", text)
	_, err = space.String(vmalloc+0xffd, 7)
	require.ErrorContains(t, err, "does not end within 7 bytes")
	_, err = space.String(1<<64-3, 100)
	require.ErrorContains(t, err, "does not end")
	text, err = space.String(vmalloc+0x1ffd, 100)
	require.NoError(t, err, "the next page is not needed")
	require.Equal(t, "yz", text)
}
