package status

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"time"

	v1 "holdfast/xen/api/holdfast/v1"
)

// Monitor returns the handler for monitoring systems. It needs no authentication, and may be called from any goroutine.
//
//	/metrics   for Prometheus
//	/health    200 while this member works and has quorum, 503 otherwise; the body is the summary
func (r *Reporter) Monitor() http.Handler {
	mux := http.NewServeMux()
	handle := func(pattern string, wait time.Duration, respond func(http.ResponseWriter, snapshot)) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, _ *http.Request) {
			if s, err := r.snapshot(wait); err != nil {
				http.Error(w, err.Error(), http.StatusServiceUnavailable)
			} else {
				respond(w, s)
			}
		})
	}
	handle("GET /metrics", reportTimeout, func(w http.ResponseWriter, s snapshot) {
		var text bytes.Buffer
		r.writeMetrics(&text, s)
		w.Header().Set("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
		_, _ = w.Write(text.Bytes()) // the client has gone
	})
	handle("GET /health", healthWait, func(w http.ResponseWriter, s snapshot) {
		if !s.Majority {
			http.Error(w, s.Summary, http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintln(w, s.Summary)
	})
	return mux
}

// Metrics returns what /metrics shows. It may be called from any goroutine.
func (r *Reporter) Metrics() ([]byte, error) {
	s, err := r.snapshot(reportTimeout)
	if err != nil {
		return nil, err
	}
	var text bytes.Buffer
	r.writeMetrics(&text, s)
	return text.Bytes(), nil
}

// snapshot is a status for which other members were asked only for their reports.
type snapshot struct {
	*v1.StatusResponse
	unreachable []string // the members that neither this one hears, nor any member that it hears
}

const (
	// snapshotTimeout is after what time a loop that does not respond counts as hung.
	snapshotTimeout = 5 * time.Second
	// healthWait is how long /health waits for reports. Its code does not depend on them, and load balancers are impatient.
	healthWait = 250 * time.Millisecond
	// scrapeInterval bounds how often requests, which need no authentication, make this member ask the others.
	scrapeInterval = time.Second
)

var errHung = errors.New("the daemon did not respond within 5 s")

// snapshot fails instead of waiting for a hung loop: that is what a health check is there to find.
func (r *Reporter) snapshot(wait time.Duration) (snapshot, error) {
	var s snapshot
	done := make(chan error, 1)
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), wait)
		defer cancel()
		r.Gather(ctx, scrapeInterval)
		done <- r.node.Do(func() {
			w := r.view()
			s = snapshot{w.status(), r.node.MemberNames(w.members.All() &^ w.reached)}
		})
	}()
	select {
	case err := <-done:
		if err != nil {
			return snapshot{}, err
		}
		return s, nil
	case <-time.After(snapshotTimeout):
		return snapshot{}, errHung
	}
}

// listenRetry is the pause between attempts to listen on an address that the machine does not have yet.
const listenRetry = 5 * time.Second

// Serve serves a handler on a TCP address until ctx ends. An address that is not available must not keep a member from its work, so
// Serve warns once and keeps trying.
func Serve(ctx context.Context, address string, handler http.Handler, log *slog.Logger) {
	for warned := false; ; warned = true {
		err := serveOnce(ctx, address, handler, log)
		if ctx.Err() != nil {
			return
		}
		if !warned {
			log.Warn("cannot serve metrics; retrying", "error", err)
		}
		select {
		case <-time.After(listenRetry):
		case <-ctx.Done():
			return
		}
	}
}

func serveOnce(ctx context.Context, address string, handler http.Handler, log *slog.Logger) error {
	listener, err := (&net.ListenConfig{}).Listen(ctx, "tcp", address)
	if err != nil {
		return err
	}
	server := http.Server{
		Handler: handler, ReadHeaderTimeout: snapshotTimeout, WriteTimeout: 2 * snapshotTimeout,
		ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelDebug),
	}
	defer server.Close()
	defer context.AfterFunc(ctx, func() { _ = server.Close() })()
	return server.Serve(listener)
}
