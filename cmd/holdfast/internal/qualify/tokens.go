package qualify

import (
	"context"
	"encoding/binary"
	"net"

	"holdfast/xen/lab/service"
)

// Without acknowledgements, a host takes only one or two more checkpoints, so only their output could leave early. Times cannot tell
// that from the output before the cut. So the guest is asked for one random token after another, which puts one into each checkpoint.
// If it does not know the last of them after a failover, that token has left before the other host had its checkpoint.

// drawTokens asks for tokens until stop is called, which returns the last one that has arrived, or 0.
func (g *guest) drawTokens(ctx context.Context) (stop func() uint64, err error) {
	ctx, cancel := context.WithCancel(ctx)
	var conn net.Conn
	if err := retry(ctx, bootLimit, func(context.Context) (err error) {
		conn, err = g.open(ctx, service.TokenPort)
		return err
	}); err != nil {
		cancel()
		return nil, err
	}
	var last uint64
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for {
			if _, err := conn.Write([]byte{0}); err != nil || binary.Read(conn, binary.BigEndian, &last) != nil {
				return
			}
		}
	}()
	return func() uint64 {
		cancel()
		<-ended
		return last
	}, nil
}
