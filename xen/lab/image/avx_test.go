package image

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestInterceptGoesBeforeThePrivilegeCheckOfXSETBV(t *testing.T) {
	const before, after = privilegeCheck + "\n" + xsetbvCase + "\n", privilegeCheck + "\n" + xsetbvCall + "\n" + privilegeCheck
	changed, err := interceptXSETBV(before + after)
	require.NoError(t, err)
	require.Equal(t, before+intercept+after, changed)

	for name, text := range map[string]string{
		"no such instruction":        after,
		"two of them":                before + after + before + after,
		"no privilege check":         before + xsetbvCall,
		"no call":                    before + privilegeCheck,
		"the check of a later case":  before + "case 0xd8:" + after,
		"an intercept that is there": changed,
	} {
		_, err := interceptXSETBV(text)
		require.ErrorContains(t, err, "does not translate XSETBV as version 7.2 does", name)
	}
}

func TestAVXEmulatorNamesAMissingTool(t *testing.T) {
	inPath(t, map[string]string{"dpkg-source": "", "cc": ""})
	_, err := BuildAVXEmulator(t.Context(), Options{Cache: t.TempDir(), Say: t.Logf})
	require.ErrorIs(t, err, ErrTool)
	require.ErrorContains(t, err, `meson, to compile an emulator with AVX; "make lab-avx-deps" installs it`)
}
