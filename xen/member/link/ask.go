package link

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"holdfast/engine/model"
)

// HeadStart returns how long a network has to connect before the next one is tried beside it, as in RFC 8305. One that drops
// packets reports no error until Config.Silence is over, which may be later than the caller's deadline.
//
// It grows with Config.Silence, because further handshakes only add to the load of a slow machine.
func (n *Net) HeadStart() time.Duration {
	const shortest, longest = 250 * time.Millisecond, 1500 * time.Millisecond
	return min(max(n.cfg.Silence/12, shortest), longest)
}

// Ask opens a connection for a question to a member, over whichever network it can be reached. It prefers management.
func (n *Net) Ask(ctx context.Context, to model.NodeID) (net.Conn, error) {
	n.mu.Lock()
	addresses := n.addresses(to)
	n.mu.Unlock()
	var links []model.Link
	for _, link := range []model.Link{model.LinkManagement, model.LinkA1, model.LinkA2} {
		if addresses[link] != "" && n.cfg.Members[n.cfg.Self].Addresses[link] != "" {
			links = append(links, link)
		}
	}
	if len(links) == 0 {
		return nil, fmt.Errorf("member %d has no address", to)
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	connected, failed := make(chan net.Conn), make(chan error, len(links))
	try := func(link model.Link) {
		conn, err := n.dial(ctx, route{to: to, link: link}, addresses[link], protocolQuestion)
		if err != nil {
			failed <- fmt.Errorf("%v: %w", link, err)
			return
		}
		select {
		case connected <- conn:
		case <-ctx.Done(): // another network was faster, or the time is over
			_ = below(conn).Close()
			failed <- ctx.Err()
		}
	}
	var failures []error
	for started := 0; len(failures) < len(links); {
		var next <-chan time.Time
		if started < len(links) {
			go try(links[started])
			started, next = started+1, time.After(n.HeadStart())
		}
		select {
		case conn := <-connected:
			return conn, nil
		case err := <-failed:
			failures = append(failures, err)
		case <-next:
		}
	}
	return nil, errors.Join(failures...)
}
