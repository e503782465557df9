package daemon

import (
	"context"
	"errors"
	"io/fs"
	"net/http"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/member"
	"holdfast/xen/web/access"
	"holdfast/xen/web/console"
	"holdfast/xen/web/remote"
)

func (p *parts) openRemote(cfg *Config) {
	p.access = access.New(access.Config{
		Node: p.node, Cluster: p.cluster, Events: p.events, Pool: cfg.Pool, State: cfg.State, Clock: cfg.Clock, Patience: cfg.patience(),
		SetupPassword: cfg.setupPassword(),
	})
	c := remote.Config{
		Access: p.access, Events: p.events, Log: cfg.Log, Pool: cfg.Pool, Machine: cfg.Remote,
		Handlers: func() (routes, files http.Handler) { return api.Handler(operators{p.manager, p}), console.Handler() },
	}
	if cfg.Network != nil {
		c.Listen = cfg.Network.Listen
	}
	p.remote = remote.New(c)
}

// setupPassword returns the hash of the machine's set-up password, or "". A witness may not read its own, but creates no pool either.
func (cfg *Config) setupPassword() string {
	if cfg.ConfigFile == "" || cfg.Hypervisor == nil {
		return ""
	}
	hash, err := member.ReadSetupPassword(cfg.ConfigFile)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		cfg.Log.Warn("cannot tell whether a user still has the set-up password", "error", err)
	}
	return hash
}

// LoopbackConsole returns the console and the API, with log-in, for a plain HTTP listener at a loopback address such as 127.0.0.1:8080.
// The caller owns that listener. It replaces the daemon's TLS listener, and does not depend on remote.enabled.
// The handler may be served at further loopback addresses. extra are further POST routes, by path, for all who are logged in; they get the
// caller from api.PrincipalOf.
func (d *Daemon) LoopbackConsole(address string, extra map[string]http.Handler) http.Handler {
	return d.remote.Loopback(address, extra)
}

// ConsoleLink returns a link that logs a user in to this member's console, once. It adds the user if necessary.
func (d *Daemon) ConsoleLink(ctx context.Context, user string, role api.Role) (string, error) {
	link, err := d.remote.CreateLink(ctx, api.Caller{Principal: api.Principal{Name: user, Role: role}}, &v1.CreateLinkRequest{})
	return link.GetUrl(), err
}
