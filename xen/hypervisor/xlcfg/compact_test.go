package xlcfg

import (
	"testing"

	"github.com/stretchr/testify/require"
)

const repeated = `name = 'old'; memory = 1
  vif = [ 'a',
          'b' ]
vif += [ 'c' ] # ward
disk = [ 'x' ]
disk += [ 'y' ]
vif = [ 'd' ]
name = 'new'`

func TestCompact(t *testing.T) {
	text, overridden := Compact(repeated)
	require.Equal(t, "memory = 1\n# ward\ndisk = [ 'x' ]\ndisk += [ 'y' ]\nvif = [ 'd' ]\nname = 'new'", text)
	require.Equal(t, []string{"name", "vif"}, overridden)
}

func FuzzCompactKeepsTheMeaning(f *testing.F) {
	f.Add(repeated)
	f.Add("b=1;a=1;a=2\n a=3;;\na=4")
	f.Add("a=1\na=")
	f.Fuzz(func(t *testing.T, text string) {
		want, _ := Parse(text)
		compacted, _ := Compact(text)
		got, _ := Parse(compacted)
		require.Equal(t, want, got)
		_, overridden := Compact(compacted)
		require.Empty(t, overridden)
	})
}
