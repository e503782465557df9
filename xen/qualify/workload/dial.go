package workload

import (
	"context"
	"net"
	"time"
)

// Redial is how often a client that waits for a connection asks for another one. TCP itself asks ever more rarely, and the history would show a service as
// away for seconds after it is back.
const Redial = 500 * time.Millisecond

// insisting returns a Dial that begins a new attempt after each Redial, and takes the first outcome. Earlier attempts go on: an answer may take longer than that.
func insisting(dial Dial) Dial {
	type outcome struct {
		conn net.Conn
		err  error
	}
	return func(ctx context.Context) (net.Conn, error) {
		attempts, end := context.WithCancel(ctx)
		defer end()
		first, taken := make(chan outcome), make(chan struct{})
		defer close(taken)
		for again := time.Tick(Redial); ; {
			go func() {
				conn, err := dial(attempts)
				select {
				case first <- outcome{conn, err}:
				case <-taken:
					if err == nil {
						_ = conn.Close() // nothing was said over it
					}
				}
			}()
			select {
			case o := <-first:
				return o.conn, o.err
			case <-again:
			}
		}
	}
}
