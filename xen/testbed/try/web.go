package try

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"strings"
	"time"

	"holdfast/xen/api"
	"holdfast/xen/testbed/memory"
)

// site is a loopback address at which browsers reach a daemon.
type site struct {
	url      string
	listener net.Listener
	server   *http.Server
}

// listen opens a site on a port, or on any free one if that fails. serving returns the daemon for a request, or nil.
func listen(port int, serving func() *process) (*site, error) {
	listener, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", port))
	if err != nil && port != 0 {
		listener, err = net.Listen("tcp", "127.0.0.1:0")
	}
	if err != nil {
		return nil, err
	}
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { serving().serve(w, r) })
	server := &http.Server{Handler: handler, ReadHeaderTimeout: 10 * time.Second}
	return &site{url: "http://" + listener.Addr().String(), listener: listener, server: server}, nil
}

func (s *site) serve() { go func() { _ = s.server.Serve(s.listener) }() }

func (s *site) close() {
	_ = s.server.Close()
	_ = s.listener.Close() // the server knows it only after serve
}

// serve answers a request, or breaks its connection if the machine has no power.
func (r *process) serve(w http.ResponseWriter, request *http.Request) {
	if r == nil {
		panic(http.ErrAbortHandler)
	}
	ctx, cancel := context.WithCancel(request.Context())
	defer cancel()
	defer context.AfterFunc(r.Context(), cancel)()
	r.handler.ServeHTTP(w, request.WithContext(ctx))
	if r.Context().Err() != nil && !strings.HasPrefix(request.URL.Path, simulatorPath) { // the simulator still confirms the power cut
		panic(http.ErrAbortHandler)
	}
}

// serving returns the daemon behind the front address.
func (p *Pool) serving() *process {
	for _, m := range p.members {
		if r := m.running.Load(); r != nil {
			return r
		}
	}
	return nil
}

// URL returns the front address. It answers as long as any member has power.
func (p *Pool) URL() string { return p.front.url }

// Link returns a link to the front address that logs the administrator "visitor" in, once.
func (p *Pool) Link(ctx context.Context) (string, error) {
	link, err := p.serving().link(ctx, visitor.Name, visitor.Role)
	if err != nil {
		return "", err
	}
	_, secret, _ := strings.Cut(link, "#")
	return p.URL() + "/#" + secret, nil
}

// Link returns a link to the member's own address that logs a user in, once.
func (m *Member) Link(ctx context.Context, user string, role api.Role) (string, error) {
	return m.running.Load().link(ctx, user, role)
}

func (r *process) link(ctx context.Context, user string, role api.Role) (string, error) {
	if r == nil {
		return "", memory.ErrOff
	}
	return r.daemon.ConsoleLink(ctx, user, role)
}
