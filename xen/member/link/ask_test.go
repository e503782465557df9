package link

import (
	"context"
	"io"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/xen/testbed/freeport"
)

// TestQuestionReachesFallbackLink: management is silent and reports no error, for longer than the question may take.
func TestQuestionReachesFallbackLink(t *testing.T) {
	a, b := twoEnds(t)
	for id, m := range a.Members { // both ends share the map
		m.Addresses[model.LinkManagement] = freeport.Address(t)
		a.Members[id] = m
	}
	a.Silence, b.Silence = time.Hour, time.Hour
	management := b.Members[2].Addresses[model.LinkManagement]
	b.Cable = func(_ model.Link, conn net.Conn) error {
		if conn.LocalAddr().String() == management {
			<-t.Context().Done()
		}
		return nil
	}
	b.Question = func(_ model.NodeID, conn net.Conn) {
		defer conn.Close()
		_, _ = io.WriteString(conn, "answer")
	}
	b.open(t)

	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	conn, err := a.open(t).Ask(ctx, 2)
	require.NoError(t, err)
	defer conn.Close()
	answer, err := io.ReadAll(conn)
	require.NoError(t, err)
	require.Equal(t, "answer", string(answer))
}
