package xlcfg

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOnlyTheLeanE1000IsAHarmlessOptionOfQEMU(t *testing.T) {
	const lean = `"-global", "e1000.extra_mac_registers=off"`
	for options, harmless := range map[string]bool{
		lean:                                true,
		lean + `, "-serial", "file:/etc/a"`: false,
		`"-D", ` + lean:                     false,
		`"-global", "e1000.romfile=/etc/a"`: false,
		`"e1000.extra_mac_registers=off"`:   false,
		`"-global", "-global"`:              false,
	} {
		c, err := Parse(QEMUOptions + " = [ " + options + " ]")
		require.NoError(t, err)
		require.Equal(t, harmless, len(c.HostAccess()) == 0, options)
	}
}

func TestWithoutLeanE1000KeepsOtherOptions(t *testing.T) {
	for config, want := range map[string][]string{
		"name = 'db'":        nil,
		LeanE1000().String(): nil,
		QEMUOptions + ` = [ "-global", "a.b=c", "-global", "e1000.extra_mac_registers=off", "-no-hpet" ]`: {"-global", "a.b=c", "-no-hpet"},
	} {
		c, err := Parse(WithoutLeanE1000(config))
		require.NoError(t, err)
		require.True(t, slices.Equal(want, c[QEMUOptions]), "%s became %q", config, c[QEMUOptions])
	}
}

func TestWhoGainsFromTheLeanE1000(t *testing.T) {
	const hvm = "type = 'hvm'\nvif = [ 'model=e1000' ]\n"
	for config, want := range map[string]bool{
		hvm:                                  true,
		hvm + LeanE1000().String():           false,
		hvm + QEMUOptions + " = [ '-S' ]":    false, // the setting would replace that
		hvm + "vif = [ 'model=rtl8139' ]":    false,
		hvm + "device_model_override = '/q'": false,
	} {
		c, err := Parse(config)
		require.NoError(t, err)
		require.Equal(t, want, slices.ContainsFunc(c.Gains(), func(g Gain) bool { return slices.Contains(g.Settings, LeanE1000()) }), config)
	}
}
