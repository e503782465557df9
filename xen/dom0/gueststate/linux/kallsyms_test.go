package linux_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/dom0/gueststate/linux"
	"holdfast/xen/dom0/gueststate/linux/linuxtest"
)

// longName needs two bytes for its length.
var longName = strings.Repeat("x", 300)

func declareSymbols(g *linuxtest.Guest) (addresses map[string][]uint64, clockRead []linux.Range) {
	addresses = map[string][]uint64{}
	for _, name := range []string{longName, "twice", "twice", "stop", "pots", "stopped"} {
		addresses[name] = append(addresses[name], g.Variable(name, nil))
	}
	addresses["cpu_number"] = []uint64{g.PerCPU("cpu_number", 4)}
	for _, name := range []string{"clock_read", "clock_read_flags", "clock_read.cold", "clock", "clock_read.isra.0"} {
		r := g.Function(name, 48)
		g.Symbol("alias", 't', r.Start)
		addresses[name] = []uint64{r.Start}
		if name == "clock_read" || strings.Contains(name, ".") {
			clockRead = append(clockRead, r)
		}
	}
	g.Variable("clock_read.count", nil)
	return addresses, clockRead
}

func TestSymbols(t *testing.T) {
	g := linuxtest.New(linuxtest.Options{})
	addresses, clockRead := declareSymbols(g)
	k := open(t, g)
	for name, want := range addresses {
		require.Equal(t, want, k.Symbols(name), name)
		if address, err := k.Symbol(name); len(want) > 1 {
			require.EqualError(t, err, "its kernel has 2 symbols named twice")
		} else {
			require.NoError(t, err)
			require.Equal(t, want[0], address)
		}
	}
	for _, name := range []string{"", "tops", "sto", "clock_read.", "clock_read.isra", "Dstop"} {
		_, err := k.Symbol(name)
		require.EqualError(t, err, "its kernel has no symbol "+name)
	}
	require.Equal(t, clockRead, k.Function("clock_read"))
	require.Empty(t, k.Function("stop"), "a variable")
	require.Empty(t, k.Function("inlined"))
}
