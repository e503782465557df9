//go:build planted

package dr

import (
	"testing"

	"holdfast/engine/internal/hunt"
	"holdfast/engine/planted"
)

func TestMachineFindsPlantedBugs(t *testing.T) {
	const test = "^TestMachine$"
	hunt.Finds(t, test, planted.PointUnsealed, "D2: a point was acknowledged")
	hunt.Finds(t, test, planted.JournalReversed, "R6: (the copy is torn|a point is sealed that lacks entries)")
}
