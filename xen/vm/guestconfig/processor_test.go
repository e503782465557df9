package guestconfig

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/hypervisor"
)

func TestFeaturesOfARunningGuest(t *testing.T) {
	const none, rtm, xsaves = "0:0:0:0:0:0", "0:0:0:0:0:800", "0:0:0:0:8:0"
	type release = hypervisor.Release
	for _, c := range []struct {
		name, given string
		from, to    release
		want        string
	}{
		{"the target has more", none, release{Features: none}, release{Features: rtm}, ""},
		{"the source has more", none, release{Features: rtm}, release{Features: none}, ""},
		{"the target lacks one", rtm, release{Features: rtm}, release{Features: none}, "b lacks rtm"},
		{"hidden only from new guests", rtm, release{Features: rtm}, release{Features: none, MaxFeatures: rtm}, ""},
		{"kept from a third host", rtm, release{Features: none}, release{Features: none, MaxFeatures: none}, "b lacks rtm"},
		{"an equal host of an earlier release", rtm, release{Features: none}, release{Features: none}, ""},
		{"a newer generation", none, release{Processor: none, Features: none}, release{Processor: xsaves, Features: xsaves}, ""},
		{"another vendor", none, release{Processor: skylake, Features: none}, release{Processor: zen, Features: none}, "incompatible"},
		{"the guest is not known", "", release{Features: none}, release{Features: rtm}, "differ in rtm"},
	} {
		t.Run(c.name, func(t *testing.T) {
			err := new(Spec).WithFeatures(c.given).CheckProcessors(Host{"a", c.from}, Host{"b", c.to})
			if c.want == "" {
				require.NoError(t, err)
			} else {
				require.ErrorContains(t, err, c.want)
			}
		})
	}
}
