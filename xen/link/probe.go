package link

import (
	"context"

	"holdfast/engine/model"
)

// Probe connects once to a member at a management address that may not be its listed one. The handshake is that of any connection, so
// the other end has to have the member's key and must not be a clone. After it, both ends know all present addresses of the other.
func (n *Net) Probe(ctx context.Context, to model.NodeID, address string) error {
	conn, err := n.dial(ctx, route{to: to, link: model.LinkManagement}, address, protocolQuestion)
	if err != nil {
		return err
	}
	return conn.Close()
}
