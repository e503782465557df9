package vm

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
)

// The runner would go on with the copy, which may wait for its twin for good, and the adoption of the guest would queue behind it.
func TestFirstCopyEndsWithThePrimaryThatBeganIt(t *testing.T) {
	for name, forget := range map[string]func(*VM){"override": (*VM).Overrule, "reopened disk": (*VM).reopen} {
		t.Run(name, func(t *testing.T) {
			v := homes(1, 2)
			v.instance.state = running
			v.pairing.serve(0)
			v.pairing.session = 5
			v.pairing.begin(v.cfg.Gen)

			forget(v)

			copies := slices.DeleteFunc(v.out().List, func(e model.Effect) bool { return e.Kind != model.EffectPrecopy })
			require.Len(t, copies, 2)
			require.False(t, copies[1].Flags.Has(model.FlagOn))
			require.EqualValues(t, 5, copies[1].Session)
		})
	}
}
