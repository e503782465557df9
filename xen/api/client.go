package api

import (
	"context"
	"net"
	"net/http"

	"connectrpc.com/connect"

	"holdfast/xen/api/holdfast/v1/holdfastv1connect"
)

// baseURL names no host: the socket decides who answers.
const baseURL = "http://pool"

// Dial returns a client of the member that listens on a Unix socket. Nothing is sent before the first call.
func Dial(socket string) holdfastv1connect.PoolClient {
	return DialWith(func(ctx context.Context) (net.Conn, error) { return (&net.Dialer{}).DialContext(ctx, "unix", socket) })
}

// DialWith is like Dial for a member that dial connects to.
func DialWith(dial func(context.Context) (net.Conn, error)) holdfastv1connect.PoolClient {
	transport := &http.Transport{
		DialContext:        func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx) },
		DisableCompression: true,
	}
	c := client{http: &http.Client{Transport: transport}}
	c.PoolClient = ServiceClient(c, holdfastv1connect.NewPoolClient)
	return c
}

// ServiceClient returns a client of another service of the same member. pool must come from this package, and newClient is the
// service's generated constructor.
func ServiceClient[T any](pool holdfastv1connect.PoolClient, newClient func(connect.HTTPClient, string, ...connect.ClientOption) T) T {
	noGzip := connect.WithAcceptCompression("gzip", nil, nil) // on a local socket it only costs the daemon time
	interceptors := connect.WithInterceptors(connect.UnaryInterceptorFunc(onlyUTF8), connect.UnaryInterceptorFunc(forOlderDaemons))
	return newClient(pool.(client).http, baseURL, connect.WithProtoJSON(), noGzip, interceptors)
}
