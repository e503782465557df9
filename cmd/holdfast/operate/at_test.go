package operate

import (
	"context"
	"io"
	"log/slog"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
)

// justThere is a member that gets to the stage in the moment in which the command is interrupted.
type justThere struct {
	api.Member
	interrupt func()
	wentOn    chan struct{}
}

func (m justThere) Halt(ctx context.Context, _ *v1.HaltRequest) (*v1.HaltResponse, error) {
	m.interrupt()
	<-ctx.Done()
	return &v1.HaltResponse{}, nil
}

func (m justThere) GoOn(context.Context) (*v1.GoOnResponse, error) {
	close(m.wentOn)
	return &v1.GoOnResponse{}, nil
}

// TestInterruptedAtLetsTheMemberGoOn: else it would stand for half a minute, and its guests with it.
func TestInterruptedAtLetsTheMemberGoOn(t *testing.T) {
	ctx, interrupt := context.WithCancel(t.Context())
	m, socket := justThere{interrupt: interrupt, wentOn: make(chan struct{})}, filepath.Join(t.TempDir(), "api")
	server, err := api.Listen(socket, m, slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	defer server.Close()
	_, code := run(ctx, io.Discard, socket, "at", "db", "captured", "--", "true")
	require.Equal(t, exitInterrupted, code)
	select {
	case <-m.wentOn:
	default:
		require.Fail(t, "the member still stands")
	}
}
