package dom0

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/network/plug"
)

func TestACardThatKeepsAcksLoadsNoPrograms(t *testing.T) {
	c := &nicHandle{Plug: &plug.Plug{}, keepAcks: true}
	require.NoError(t, c.ThinAcks(true))
	require.Equal(t, &plug.Plug{}, c.Plug)
}
