package guestconfig

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"holdfast/xen/hypervisor"
)

func TestMigrationObstacle(t *testing.T) {
	from := Host{Name: "a", Release: hypervisor.Release{Xen: "4.17.5", Processor: "00000000:10000000"}}
	for _, test := range []struct {
		spec Spec
		to   hypervisor.Release
		want string
	}{
		{Spec{Type: TypePVH}, hypervisor.Release{Xen: "4.17.6", Processor: from.Processor}, ""},
		{Spec{Type: TypePV}, from.Release, "it is a PV guest"},
		{Spec{Type: TypeHVM, StubDomain: true}, from.Release, "its device model runs in a stub domain or is qemu-xen-traditional"},
		{Spec{Type: TypePVH, MemoryGrows: true}, from.Release, "its maxmem exceeds its memory"},
		{Spec{Type: TypeHVM, Viridian: Viridian{Timers: true, Instead: "viridian = 0"}}, from.Release, ""},
		{Spec{Type: TypeHVM, Viridian: Viridian{Instead: "viridian = 0"}}, from.Release, ""},
		{Spec{Type: TypePVH}, hypervisor.Release{Xen: "4.20.0"}, "a has Xen 4.17.5 and b has 4.20.0"},
		{Spec{Type: TypePVH}, hypervisor.Release{Processor: "00000000:00000000"}, "the processors of a and b differ in avx"},
		{Spec{Type: TypePVH, HiddenFeatures: []string{"avx"}}, hypervisor.Release{Processor: "00000000:00000000"}, ""},
	} {
		assert.Equal(t, test.want, test.spec.MigrationObstacle(from, Host{Name: "b", Release: test.to}))
	}
}
