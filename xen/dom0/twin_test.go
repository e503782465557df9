package dom0

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/hypervisor/xlcfg"
)

func TestTwinConfig(t *testing.T) {
	for config, want := range map[string][]string{
		"name = \"h\"\ntype = \"hvm\"": {"-incoming", "defer"},
		"name = \"h\"\ndevice_model_args_hvm = [ \"-device\", 'x,id=\"1\"' ]\nmemory = 5\n": {"-incoming", "defer", "-device", `x,id="1"`},
		"name = \"h\"; device_model_args_hvm=[\n\"-device\", # why\n\"x\" ]":                {"-incoming", "defer", "-device", "x"},
	} {
		text, err := twinConfig(config)
		require.NoError(t, err)
		require.Contains(t, text, config, "the guest's own is all there")
		c, err := xlcfg.Parse(text)
		require.NoError(t, err)
		require.Equal(t, want, c["device_model_args_hvm"])
		require.Equal(t, "h", c.Text("name"))
		require.Equal(t, c.HVM(), c.Text("localtime") == "0" && c.Text("rtc_timeoffset") == "0", "only an HVM guest's checkpoint has its clock")
	}
	_, err := twinConfig("name = [")
	require.ErrorIs(t, err, xlcfg.ErrSyntax)
}
