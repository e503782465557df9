package qualify

import (
	"context"
	"encoding/binary"
	"net"
	"slices"
	"sync"
	"time"

	"holdfast/xen/qualify/service"
)

// Without acknowledgements, a host takes only one or two more checkpoints, so only their output could leave early. Times cannot tell
// that from the output before the cut. So the guest is asked for one random token after another, which puts one into each checkpoint.
// If it does not know the last of them after a failover, that token has left before the other host had its checkpoint.

// drawTokens returns once it has a token, and asks for more until stop is called, which returns the last one that has arrived.
func (g *guest) drawTokens(ctx context.Context) (stop func() uint64, err error) {
	ctx, cancel := context.WithCancel(ctx)
	var conn net.Conn
	var last uint64
	draw := func() error {
		if _, err := conn.Write([]byte{0}); err != nil {
			return err
		}
		return binary.Read(conn, binary.BigEndian, &last)
	}
	limit := time.AfterFunc(bootLimit, cancel)
	defer limit.Stop()
	if err := retry(ctx, bootLimit, func(context.Context) (err error) {
		if conn, err = g.open(ctx, service.TokenPort); err != nil {
			return err
		}
		return withoutAddress(draw())
	}); err != nil {
		cancel()
		return nil, err
	}
	var drawing sync.WaitGroup
	drawing.Go(func() {
		for draw() == nil {
		}
	})
	return func() uint64 {
		cancel()
		drawing.Wait()
		return last
	}, nil
}

// watchOutput draws the tokens for a cut. The guest keeps only the newest ones, so those of an earlier cut are checked first.
func (p *play) watchOutput(ctx context.Context) error {
	r, err := p.guest.report(ctx, bootLimit)
	if err != nil {
		return err
	}
	p.checkToken(r)
	stop, err := p.guest.drawTokens(ctx)
	if err == nil {
		p.lastToken, p.beforeCut = stop, r
	}
	return err
}

// checkToken requires that a guest which has not booted knows the last token.
func (p *play) checkToken(r reading) {
	if token := p.lastToken(); token != 0 && r.Boot == p.beforeCut.Boot && !slices.Contains(r.Tokens, token) {
		p.fail("R1", "%s: the guest has resumed from before a reply that had arrived", releasedEarly)
	}
}

const releasedEarly = "output was released before its checkpoint was acknowledged"
