package api

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	rpc "holdfast/xen/api/holdfast/v1/holdfastv1connect"
)

// ErrUnreachable is wrapped when no member of a remote pool answers. The request was not sent.
var ErrUnreachable = errors.New("no member of the pool answers")

// Remote says how a pool is reached from another machine.
type Remote struct {
	// Addresses are those of the members, each an IP address and a port, in the order of preference.
	Addresses []string
	// CA is the SHA-256 of the certificate of the pool's CA. No other one is trusted.
	CA []byte
	// Credential is sent as a bearer token. Without one, only Redeem works.
	Credential string
	// Dial opens a connection; nil: TCP.
	Dial func(ctx context.Context, address string) (net.Conn, error)
}

const (
	// probeTimeout is how long a member has to answer before it counts as unreachable.
	probeTimeout = 5 * time.Second
	// probeDelay is the head start that each member has on the next one.
	probeDelay = 300 * time.Millisecond
)

// DialRemote returns a client that stays with the first member that has quorum, or else with the first that answers. If that member
// fails, calls that only read move on to another one. An order is never sent twice.
func DialRemote(r Remote) rpc.PoolClient {
	dial := r.Dial
	if dial == nil {
		// A host that has lost power closes no connection, and a long poll would wait for it forever.
		dialer := &net.Dialer{KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: 3 * time.Second, Interval: 2 * time.Second, Count: 4}}
		dial = func(ctx context.Context, address string) (net.Conn, error) {
			return dialer.DialContext(ctx, "tcp", address)
		}
	}
	transport := &http.Transport{
		DialContext:     func(ctx context.Context, _, address string) (net.Conn, error) { return dial(ctx, address) },
		TLSClientConfig: pinned(r.CA), TLSHandshakeTimeout: probeTimeout, DisableCompression: true, IdleConnTimeout: 30 * time.Second,
	}
	c := client{http: &http.Client{Transport: &failover{remote: r, transport: transport}}}
	c.PoolClient = ServiceClient(c, rpc.NewPoolClient)
	return c
}

// pinned accepts only a certificate from one CA. Like the members among themselves it checks no date, so a wrong clock locks nobody out.
func pinned(pin []byte) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, ServerName: ServerName,
		InsecureSkipVerify: true, // VerifyConnection does it
		VerifyConnection: func(state tls.ConnectionState) error {
			leaf, ca := state.PeerCertificates[0], state.PeerCertificates[len(state.PeerCertificates)-1]
			if sum := sha256.Sum256(ca.Raw); !bytes.Equal(sum[:], pin) {
				return errors.New("its certificate is not from the pool's CA; if that was replaced, log in with a new token")
			}
			roots := x509.NewCertPool()
			roots.AddCert(ca)
			_, err := leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: ServerName, CurrentTime: leaf.NotAfter})
			return err
		},
	}
}

// failover sends each request to the member that it has chosen.
type failover struct {
	remote    Remote
	transport *http.Transport
	chosen    atomic.Pointer[string]
}

// repeatable are the calls that another member can answer in place of one that has failed.
var repeatable = []string{
	rpc.PoolStatusProcedure, rpc.PoolWaitProcedure, rpc.PoolEventsProcedure, rpc.OperationsListProcedure, rpc.OperationsWaitProcedure,
}

func (f *failover) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Path == rpc.AccessRedeemProcedure {
		return f.redeem(r)
	}
	if IsGuestConsole(r.URL.Path) { // the last one may have ended because its member has failed, or has lost quorum
		f.chosen.Store(nil)
	}
	response, err := f.attempt(r)
	failed := err != nil && !errors.Is(err, ErrUnreachable) || err == nil && response.StatusCode == http.StatusServiceUnavailable
	if !failed || r.Context().Err() != nil || r.GetBody == nil || !slices.Contains(repeatable, r.URL.Path) {
		return response, err
	}
	if err == nil {
		_ = response.Body.Close()
	}
	f.chosen.Store(nil)
	if r, err = rewind(r); err != nil {
		return nil, err
	}
	return f.attempt(r)
}

func rewind(r *http.Request) (_ *http.Request, err error) {
	r = r.Clone(r.Context())
	r.Body, err = r.GetBody()
	return r, err
}

// redeem tries the members in turn, since there is no credential to probe them with. Sending it twice does no harm.
func (f *failover) redeem(r *http.Request) (*http.Response, error) {
	defer r.Body.Close()
	var failures []string
	for _, address := range f.remote.Addresses {
		again, err := rewind(r)
		if err == nil {
			err = f.probe(r.Context(), address).err
		}
		var response *http.Response
		if err == nil {
			response, err = f.send(again, address)
		}
		if err == nil && response.StatusCode != http.StatusServiceUnavailable {
			return response, nil
		}
		if err == nil {
			_, err = readAnswer(response)
			_ = response.Body.Close()
		}
		failures = append(failures, address+": "+reason(err))
	}
	return nil, fmt.Errorf("%w: %s", ErrUnreachable, strings.Join(failures, "; "))
}

func (f *failover) attempt(r *http.Request) (*http.Response, error) {
	address := f.chosen.Load()
	if address == nil {
		chosen, err := f.choose(r.Context())
		if err != nil {
			if r.Body != nil {
				_ = r.Body.Close()
			}
			return nil, err
		}
		address = &chosen
		f.chosen.Store(address)
	}
	response, err := f.send(r, *address)
	if err != nil && r.Context().Err() == nil {
		f.chosen.Store(nil)
	}
	return response, err
}

func (f *failover) send(r *http.Request, address string) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.URL.Scheme, r.URL.Host, r.Host = "https", address, ""
	if f.remote.Credential != "" {
		r.Header.Set("Authorization", "Bearer "+f.remote.Credential)
	}
	return f.transport.RoundTrip(r)
}

// probed is what a member has answered to a probe.
type probed struct {
	address string
	rank    int // the highest is chosen
	err     error
}

const (
	rankRefuses = iota + 1 // it may not have heard of a new credential yet
	rankNoQuorum
	rankQuorum
)

func (f *failover) choose(ctx context.Context) (string, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan probed, len(f.remote.Addresses))
	for i, address := range f.remote.Addresses {
		go func() {
			select {
			case <-time.After(time.Duration(i) * probeDelay):
			case <-ctx.Done():
			}
			results <- f.probe(ctx, address)
		}()
	}
	var best probed
	var failures []string
	for range f.remote.Addresses {
		switch p := <-results; {
		case p.rank == rankQuorum:
			return p.address, nil
		case p.err != nil:
			failures = append(failures, p.address+": "+reason(p.err))
		case p.rank > best.rank:
			best = p
		}
	}
	if best.address == "" {
		return "", fmt.Errorf("%w: %s", ErrUnreachable, strings.Join(failures, "; "))
	}
	return best.address, nil
}

func (f *failover) probe(ctx context.Context, address string) probed {
	ctx, cancel := context.WithTimeoutCause(ctx, probeTimeout, fmt.Errorf("no answer within %v", probeTimeout))
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, baseURL+rpc.AccessWhoAmIProcedure, strings.NewReader("{}"))
	if err != nil {
		return probed{address: address, err: err}
	}
	r.Header.Set("Content-Type", jsonType)
	response, err := f.send(r, address)
	if err != nil {
		return probed{address: address, err: err}
	}
	defer response.Body.Close()
	_, _ = io.Copy(io.Discard, io.LimitReader(response.Body, largest)) // so that the connection is kept
	switch response.Header.Get(QuorumHeader) {
	case "true":
		return probed{address: address, rank: rankQuorum}
	case "false":
		return probed{address: address, rank: rankNoQuorum}
	}
	return probed{address: address, rank: rankRefuses}
}

// reason returns an error's text without the addresses and codes that wrap it.
func reason(err error) string {
	if e, is := errors.AsType[*connect.Error](err); is {
		return e.Message()
	}
	if e, is := errors.AsType[*url.Error](err); is {
		err = e.Err
	}
	if e, is := errors.AsType[*net.OpError](err); is {
		err = e.Err
	}
	return err.Error()
}
