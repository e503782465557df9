package xlcfg

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestEditsKeepTheRest(t *testing.T) {
	without := func(drop int) func(int, string) (string, bool) {
		return func(i int, value string) (string, bool) { return value, i != drop }
	}
	const nics = "vif = [ 'a', # office\n        'b' ] # ward\n"
	for _, c := range []struct{ got, want string }{
		{SetNumber("# memory = 1\nmemory = 512 # enough; vcpus = 3\nvcpus=1", "memory", 4096), "# memory = 1\nmemory = 4096 # enough; vcpus = 3\nvcpus=1"},
		{SetNumber("memory=1; memory='2'; name='memory'", "memory", 3), "memory=1; memory=3; name='memory'"},
		{SetNumber("name = 'db' # last", "vcpus", 2), "name = 'db' # last\nvcpus = 2\n"},
		{SetText("uuid = 'a'\nuuid += 'b'\n", "uuid", "c"), "uuid = 'a'\nuuid += 'b'\nuuid = \"c\"\n"},
		{AppendToList(nics, "vif", "c"), "vif = [ 'a', # office\n        'b', \"c\" ] # ward\n"},
		{AppendToList("vif = ['a']\nvif = [ ]", "vif", "c"), "vif = ['a']\nvif = [ \"c\" ]"},
		{AppendToList("", "vif", "c"), "vif = [ \"c\" ]\n"},
		{EditList(nics, "vif", without(0)), "vif = [ # office\n        'b' ] # ward\n"},
		{EditList(nics, "vif", without(1)), "vif = [ 'a', # office\n         ] # ward\n"},
		{EditList("disk = ['a']\ndisk += ['b', 'c']", "disk", without(1)), "disk = ['a']\ndisk += ['c']"},
	} {
		assert.Equal(t, c.want, c.got)
		_, err := Parse(c.got)
		assert.NoError(t, err)
	}
}

// An edit changes the meaning of its own setting, and of no other.
func FuzzEdit(f *testing.F) {
	f.Add("name = 'db'; memory = 1 # small\nvif = [ 'a', # one\n'b', ]\nvif += [ ]\nvnuma = [ [ 'x' ], [ 'y' ] ]")
	f.Add("vif=['a'\n,'b'];memory='1'")
	f.Fuzz(func(t *testing.T, text string) {
		want, err := Parse(text)
		if err != nil || Check(text) != nil {
			return
		}
		text = AppendToList(SetNumber(text, "memory", 7), "vif", "new")
		text = EditList(text, "vif", func(i int, value string) (string, bool) { return value, i > 0 })
		want["memory"], want["vif"] = []string{"7"}, append(want["vif"], "new")[1:]
		got, err := Parse(text)
		require.NoError(t, err)
		require.NoError(t, Check(text))
		require.Equal(t, want, got)
	})
}
