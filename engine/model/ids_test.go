package model_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
)

// TestGenReads: a generation that no override moved reads as a number.
func TestGenReads(t *testing.T) {
	require.Equal(t, "20", model.Gen(20).String())
	require.Equal(t, "67/20", model.Gen(19).In(model.FirstEra+67).String())
	require.Equal(t, "1048576/2", model.Gen(1).In(1<<20).String(), "an era of an earlier version")
}

func TestNodeSetAll(t *testing.T) {
	require.Empty(t, slices.Collect(model.Nodes().All()))
	require.Equal(t, []model.NodeID{1, 3, model.MaxNode}, slices.Collect(model.Nodes(model.MaxNode, 3, 1).All()))
	var first []model.NodeID
	for id := range model.Nodes(2, 5).All() {
		first = append(first, id)
		break
	}
	require.Equal(t, []model.NodeID{2}, first)
}
