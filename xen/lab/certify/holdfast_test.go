package certify

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestStateOfAPool(t *testing.T) {
	const redundant = `{"majority": true, "redundant": true, "vms": [{"name": "vm", "state": "REDUNDANT"}]}`
	for _, c := range []struct {
		name, text, missing string
		hopeless, quorum    bool
	}{
		{"redundant", redundant, "", false, true},
		{"one copy", `{"majority": true, "vms": [{"name": "vm", "state": "ONE_COPY", "note": "b is silent"}]}`, "vm: ONE_COPY; b is silent", false, true},
		{"a member is missing", `{"majority": true, "summary": "If a fails now, nothing goes on.", "vms": [{"name": "vm", "state": "REDUNDANT"}]}`, "If a fails now, nothing goes on.", false, true},
		{"cut off", `{"vms": [{"name": "vm", "state": "NOT_KNOWN", "note": "a does not hear b"}]}`, "vm: NOT_KNOWN; a does not hear b", false, false},
		{"off", `{"majority": true, "vms": [{"name": "vm", "state": "OFF", "note": "switched off"}]}`, "vm: OFF; switched off", true, true},
		{"another VM", `{"majority": true, "redundant": true, "vms": [{"name": "web", "state": "REDUNDANT"}]}`, "vm is not in the pool", false, true},
		{"no daemon", "", "holdfast status says ", false, false},
	} {
		state, hasQuorum := stateOf(c.text, "vm", true)
		require.Equal(t, State{c.missing, c.hopeless}, state, c.name)
		require.Equal(t, c.quorum, hasQuorum, c.name)
	}
}

func TestStateWithoutWitness(t *testing.T) {
	state, _ := stateOf(`{"summary": "no majority is left", "vms": [{"name": "vm", "state": "REDUNDANT"}]}`, "vm", false)
	require.Empty(t, state.Missing)
}
