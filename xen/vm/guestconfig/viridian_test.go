package guestconfig

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/xen/hypervisor"
)

const supportedViridian = `viridian = [ "defaults", "!time_ref_count" ]`

func parseHVM(t *testing.T, settings string) *Spec {
	s, err := XL(nil).Parse(hypervisor.Definition{Name: "db", Config: "name = 'db'\ntype = 'hvm'\n" + settings})
	require.NoError(t, err)
	return s
}

func TestViridianNeedsHPETAtFT(t *testing.T) {
	for settings, instead := range map[string]string{
		"hpet = 0":                           "",
		"hpet = 0\nviridian = 0":             "",
		"hpet = 0\nviridian = []":            "",
		"hpet = 1\n" + supportedViridian:     "",
		"hpet = 0\n" + supportedViridian:     "hpet = 1",
		"hpet = '0'\n" + supportedViridian:   "hpet = 1",
		"hpet = 0\nviridian = ['Base']":      "hpet = 1",
		"hpet = 0\nviridian = 1":             supportedViridian + " and hpet = 1",
		"hpet = 0\nviridian = ['all']":       `viridian = [ "all", "!time_ref_count", "!reference_tsc", "!stimer", "!synic" ] and hpet = 1`,
		"hpet = 0\nviridian = 1\ntype='pvh'": "",
	} {
		s := parseHVM(t, settings)
		assert.NoError(t, s.Check(model.LevelHA), settings)
		assert.NoError(t, s.CheckAgain(model.LevelFT), settings)
		if err := s.Check(model.LevelFT); instead == "" {
			assert.NoError(t, err, settings)
		} else {
			assert.ErrorContains(t, err, "Set "+instead+" and restart it", settings)
		}
	}
}

func TestOnlyAVMThatLackedTheHPETMayLackIt(t *testing.T) {
	const fine, noHPET, counter, both = supportedViridian, supportedViridian + "\nhpet = 0", "viridian = 1", "viridian = 1\nhpet = 0"
	for _, c := range []struct {
		from, to string
		want     bool
	}{
		{noHPET, noHPET, true},
		{both, both, true},
		{both, noHPET, true},
		{both, counter, true},
		{fine, noHPET, false},
		{"hpet = 0", noHPET, false},
		{counter, both, false},
		{counter, noHPET, false},
		{noHPET, both, false},
		{noHPET, counter, false},
	} {
		assert.Equal(t, c.want, parseHVM(t, c.from).Viridian.Tolerates(parseHVM(t, c.to).Viridian), "from %q to %q", c.from, c.to)
	}
}
