package xlcfg

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestParse(t *testing.T) {
	c, err := Parse(`# a guest
name = "db" ; memory = 1024	# MiB
vcpus=0x2
extra = 'console=hvc0 "quiet"'
extra_2 = "a \"b\""
vif = [ 'bridge=xenbr0', # the first
        'mac=00:16:3e:00:00:01, bridge=xenbr1', ]
disk = [ ]
vnuma = [ [ "pnode=0", "size=512" ], [ "pnode=1" ] ]
vif += [ '' ]
memory = 2048`)
	require.NoError(t, err)
	require.Equal(t, "db", c.Text("name"))
	require.Equal(t, uint64(2048), c.Number("memory", 0), "the last one counts")
	require.Equal(t, uint64(2), c.Number("vcpus", 1))
	require.Equal(t, uint64(7), c.Number("maxvcpus", 7))
	require.Equal(t, `console=hvc0 "quiet"`, c.Text("extra"))
	require.Equal(t, `a "b"`, c.Text("extra_2"))
	require.Equal(t, []string{"bridge=xenbr0", "mac=00:16:3e:00:00:01, bridge=xenbr1", ""}, c["vif"])
	require.Empty(t, c["disk"])
	require.Equal(t, []string{"pnode=0", "size=512", "pnode=1"}, c["vnuma"])
	bridge, there := Option(c["vif"][1], "bridge")
	require.True(t, there)
	require.Equal(t, "xenbr1", bridge)
	_, there = Option(c["vif"][0], "mac")
	require.False(t, there)
}

func TestBadConfigurations(t *testing.T) {
	for text, want := range map[string]string{
		"name = \"db\"\nmemory 12": `line 2: "12" in place of =`,
		"memory =\n":               "the end of the line in place of a value",
		"name = \"db":              "line 1",
		"vif = [ 'a'":              "the end in place of a value",
		"memory = 1 2":             `"2" in place of a new line`,
		"= 4":                      "the name of a setting",
	} {
		_, err := Parse(text)
		require.ErrorIs(t, err, ErrSyntax, text)
		require.ErrorContains(t, err, want)
	}
}

func FuzzParse(f *testing.F) {
	f.Add("name = \"db\"\nvif = [ 'a', [ 2 ] ]\nx += 'y' # z", "a\\\"b")
	f.Fuzz(func(t *testing.T, text, value string) {
		_, _ = Parse(text)
		for _, c := range value {
			if c == '\n' {
				return // no value has one
			}
		}
		c, err := Parse("x = " + Quote(value))
		require.NoError(t, err)
		require.Equal(t, value, c.Text("x"))
	})
}
