package devicemodel

import (
	"context"
	"fmt"

	"holdfast/xen/dom0/hypercall"
	"holdfast/xen/dom0/qmp"
)

// Ping returns when the main loop of a domain's device model has executed a command. That loop also serves the guest's I/O.
//
// It has no timeout of its own. Abandoned connections would fill the socket's short backlog, and keep the toolstack out.
func Ping(ctx context.Context, d hypercall.Domain) error {
	return ping(ctx, fmt.Sprintf(toolSocket, d))
}

func ping(ctx context.Context, socket string) error {
	client, err := qmp.Dial(ctx, socket) // its handshake is such a command
	if err != nil {
		return err
	}
	return client.Close()
}
