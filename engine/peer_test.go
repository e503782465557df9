package engine

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
)

// A host whose daemon starts a few seconds after it has joined has missed heartbeats, so its only link counts as bad. Messages
// must still take that link, and not one that it does not have.
func TestBadLinkIsBetterThanOneNeverHeard(t *testing.T) {
	p := peer{present: 1<<model.NumLinks - 1}
	new(Node).presumeUp(&p)
	require.Equal(t, model.LinkA1, p.best())

	p.beat = 10
	p.links[model.LinkManagement] = link{heardAt: 1, number: 10, pace: 10, echoed: true, up: true, linkQuality: linkQuality{bad: true}}
	require.Equal(t, model.LinkManagement, p.best())
}
