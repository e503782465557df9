package xlcfg

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestValuesAsXLReadsThem(t *testing.T) {
	for text, want := range map[string][]string{
		"x = 'a'\nx += \"b\"":         {"ab"},
		"x += 'b'":                    {"b"},
		"x = [ 'a' ]; x += [ 'b', ]":  {"a", "b"},
		`x = 'a\tb\n\'\"\\'`:          {"a\tb\n'\"\\"},
		`x = "a\101b"`:                {"ab"},
		`x = "a#b;c" # d`:             {"a#b;c"},
		"x = [\n'a' # one\n,\n'b'\n]": {"a", "b"},
	} {
		require.NoError(t, Check(text), text)
		c, err := Parse(text)
		require.NoError(t, err)
		require.Equal(t, want, c["x"], text)
	}
}

func TestNumbers(t *testing.T) {
	for text, want := range map[string]uint64{"512": 512, "0x200": 512, "01000": 512, " +512": 512, "1_000": 7, "0b1": 7, "08": 7, "512 ": 7, "-1": 7, "": 7} {
		require.Equal(t, want, Config{"memory": {text}}.Number("memory", 7), text)
	}
	require.True(t, Config{"acpi": {"-1"}}.Bool("acpi", false))
	require.True(t, Config{"acpi": {"no"}}.Bool("acpi", true))
}

// A pool may have stored what xl rejects, so Parse still reads it.
func TestCheckNamesWhatParseTolerates(t *testing.T) {
	for text, want := range map[string]string{
		"name = 'db'\ntype = hvm":                 "line 2: hvm is neither a number nor a string",
		"memory = 2G":                             "2G is neither",
		"name = “db”":                             "straight quotes",
		"Memory = 512":                            `"Memory" is not a valid setting name`,
		"\ufeffname = 'db'":                       "is not a valid setting name",
		"name = 'db'\r\n":                         "line 1: the line ends with a carriage return",
		"name = 'db'\n\nx = 'a\x00'":              "line 3: a NUL byte",
		`extra = 'c:\dos'`:                        `no escape \d`,
		"vif = [ 'a'\n'b' ]":                      "line 2: a comma or ] is missing",
		"vif = [ 'a',, 'b' ]":                     "a comma without a value",
		"vif = [ 'a'; ]":                          "a semicolon in a list",
		"x = 'a'; x += [ 'b' ]":                   "cannot join",
		"x + = 1":                                 "+ without =",
		"disk = '/dev/a,raw,xvda'":                "xl ignores disk unless it is a list",
		"vif = [ [ 'bridge=a' ] ]":                "xl ignores vif unless it is a list of strings",
		"name = [ 'db' ]":                         "xl ignores name because it is a list",
		"memory = '2G'":                           "xl ignores memory unless it is one whole number",
		"vcpus = 1\nvcpus += 1":                   "line 2: xl ignores vcpus",
		"type = 'HVM'":                            `there is no type "HVM"`,
		"builder = 'linux'":                       `there is no builder "linux"`,
		"type = 'pvh'\nbuilder = 'hvm'":           "contradict",
		"\ndisk = [ '/dev/a,xvda,w' ]":            `line 2: disk "/dev/a,xvda,w": its format is "xvda"`,
		"disk = [ 'phy:/dev/a,xvda,w!' ]":         `its access is "w!"`,
		"disk = [ 'phy:/dev/a ,xvda,w' ]":         "the space",
		"disk = [ 'lvm:/dev/a,xvda,w' ]":          "no prefix lvm:",
		"disk = [ '/dev/a,raw,xvda,w,x' ]":        "too many",
		"disk = [ '/dev/a,,xvda,cache=none' ]":    "no parameter cache=",
		"disk = [ 'target=/dev/a,vdev=xvda' ]":    "vdev=xvda",
		"disk = [ 'vdev=xvda' ]":                  "no target",
		"disk = [ '/dev/a,,xvda,target=/dev/b' ]": "both target=/dev/a and target=/dev/b",
	} {
		_, err := Parse(text)
		require.NoError(t, err, text)
		err = Check(text)
		require.ErrorIs(t, err, ErrSyntax, text)
		require.ErrorContains(t, err, want)
	}
}

func TestCheckNamesOtherFormats(t *testing.T) {
	require.ErrorContains(t, Check("<domain type='xen'>\n</domain>\n"), "libvirt")
	require.ErrorContains(t, Check("import os, re\nname = 'db'\n"), "Python")
	require.ErrorContains(t, Check("name = 'db'\nmemory =\nvcpus = 1"), "line 2: the end of the line")
}

func TestType(t *testing.T) {
	for text, want := range map[string]string{
		"": TypePV, "pvh = 1": TypePV, "builder = 'generic'": TypePV, "type = 'p'": TypePV,
		"type = 'pvh'": TypePVH, "builder = 'hvm'": TypeHVM, "type = 'h'": TypeHVM, "type = ''": TypeHVM,
	} {
		c, err := Parse(text)
		require.NoError(t, err)
		require.Equal(t, want, c.Type(), text)
	}
}

func TestSize(t *testing.T) {
	for text, want := range map[string][3]uint64{
		"":                        {32, 1, 1},
		"memory = 512; vcpus = 0": {512, 1, 1},
		"memory = 512; maxmem = 1024; vcpus = 2; maxvcpus = 4":                           {1024, 2, 4},
		"memory = 512; vnuma = [ [ 'size=512', 'vcpus=0' ], [ 'size=256', 'vcpus=1' ] ]": {768, 1, 0},
	} {
		c, err := Parse(text)
		require.NoError(t, err)
		online, most := c.VCPUs()
		require.Equal(t, want, [3]uint64{c.MaxMemoryMiB(), online, most}, text)
	}
}

// FuzzCheck: what passes is read, and stays so when a setting is appended.
func FuzzCheck(f *testing.F) {
	f.Add("name = 'db'; x += \"a\\101\\n\"\ndisk = [ ',hdc:cdrom,r' ] # c")
	f.Fuzz(func(t *testing.T, text string) {
		if Check(text) != nil {
			return
		}
		c, err := Parse(text)
		require.NoError(t, err)
		longer, err := Parse(text + "\nuuid = 'u'\n")
		require.NoError(t, err)
		c["uuid"] = []string{"u"}
		require.Equal(t, c, longer)
	})
}
