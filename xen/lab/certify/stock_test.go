package certify

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/scenarios/script"
	"holdfast/xen/lab"
)

func TestSupportedOnStock(t *testing.T) {
	const pool = "scenario s\npurpose \"p\"\nhost a\nhost b\nwitness w\n"
	const vm = "vm db level ft service log on a\nclients db\n"
	parse := func(text string) *script.Script {
		s, err := script.Parse("f", pool+text+"run 10s\n")
		require.NoError(t, err)
		return s
	}
	stock := Options{Stock: true}
	cut := parse(vm + "at 1s power-off a\n")
	require.NoError(t, Supported(cut, &holdfast{}, stock))
	require.Equal(t, lab.StockGuest(guestName), GuestFor(cut, &holdfast{}, stock))

	for want, err := range map[string]error{
		"only the small hosts have its tools": Supported(cut, &watcher{}, stock),
		"a stock guest is of type pvh":        Supported(cut, &holdfast{}, Options{Stock: true, Kind: lab.PV}),
		"line 6: service registers":           Supported(parse("vm db level ft service registers on a\nclients db\n"), &holdfast{}, stock),
		"replace Debian's xl":                 Supported(parse(vm+"at 1s toolstack-hang b\n"), &holdfast{}, stock),
		"that disk holds the whole system":    Supported(parse(vm+"at 1s disk-full b system\n"), &holdfast{}, stock),
	} {
		require.ErrorIs(t, err, ErrUnsupported, want)
		require.ErrorContains(t, err, want)
	}

	_, err := RunAlone(t.Context(), lab.Config{Stock: &lab.Stock{}}, cut, "holdfast", stock)
	require.ErrorIs(t, err, errNoPackage)
}
