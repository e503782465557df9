package backend

import (
	"io"
	"log/slog"
	"sync"
	"time"

	"holdfast/engine/model"
)

// log is that of all daemons and the operator, on the pool's clock.
type log struct {
	*slog.Logger

	mu sync.Mutex
	to io.Writer // nil: lines are dropped
}

func newLog(to io.Writer, now func() model.Time) *log {
	l := &log{to: to}
	l.Logger = slog.New(slog.NewTextHandler(l, &slog.HandlerOptions{Level: slog.LevelDebug, ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey {
			a.Value = slog.DurationValue(time.Duration(now()).Round(time.Microsecond))
		}
		return a
	}}))
	return l
}

func (l *log) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.to == nil {
		return len(line), nil
	}
	return l.to.Write(line)
}

// close gives the writer back to its owner. Goroutines of a daemon may still log for a moment after its Run has returned.
func (l *log) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.to = nil
}
