package vlan

import (
	"testing"

	"github.com/stretchr/testify/require"
)

var canonical = map[string]string{
	"10": "10", "10p": "10", "20/10p": "10p/20", "10p/11/12/13u/14u": "10p/11-12/13-14u", "10p/100+10x2": "10p/100/110/120", "1p/2-4094": "1p/2-4094",
}

func TestParse(t *testing.T) {
	for text, want := range canonical {
		s, err := Parse(text)
		require.NoError(t, err)
		require.Equal(t, want, s.String())
	}
	s, err := Parse("7u/5p/6")
	require.NoError(t, err)
	require.Equal(t, Set{{ID: 5, PVID: true, Untagged: true}, {ID: 6}, {ID: 7, Untagged: true}}, s)
	for _, text := range []string{"0", "4095", "10/20", "10p/20p", "10-12p", "10p/10", "10p/30-20", "10p/20+0x3", "10p/4000+50x2", "10p/", "lan"} {
		_, err := Parse(text)
		require.ErrorContains(t, err, "vlan="+text)
	}
}

func TestExpressible(t *testing.T) {
	require.True(t, Access(3).Expressible())
	require.False(t, Set{{ID: 3}}.Expressible())
	require.False(t, Set{{ID: 3, PVID: true}}.Expressible())
	require.False(t, Set{}.Expressible())
}

func FuzzParse(f *testing.F) {
	for text := range canonical {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if s, err := Parse(text); err == nil {
			again, err := Parse(s.String())
			require.NoError(t, err)
			require.Equal(t, s, again)
		}
	})
}
