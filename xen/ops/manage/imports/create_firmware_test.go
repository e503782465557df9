package imports

import (
	"testing"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
)

func TestOnlyALargeBootDiskPrefersUEFI(t *testing.T) {
	withDisks := func(bytes ...uint64) bool { return prefersUEFI(&v1.CreateVM{MemoryMib: 1024, DiskBytes: bytes}) }
	require.True(t, withDisks(2<<40+512))
	require.False(t, withDisks(2<<40))
	require.False(t, withDisks(20<<30, 8<<40))
	require.False(t, withDisks())
}
