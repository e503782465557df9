package setup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"connectrpc.com/connect"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	rpc "holdfast/xen/api/holdfast/v1/holdfastv1connect"
	"holdfast/xen/base/atomicfile"
	"holdfast/xen/member"
	"holdfast/xen/member/journal"
	"holdfast/xen/web/remote"
)

// handOver is the page's last answer. The daemon has another certificate, whose fingerprint the browser thus gets over the connection
// that the user has verified.
type handOver struct {
	Pool        string `json:"pool"`
	URL         string `json:"url"`
	Fingerprint string `json:"fingerprint"`
	Warning     string `json:"warning"`
}

// enter makes the machine a member. Until the identity is written, the user can start over. From then on, the service finishes alone.
func (s *service) enter(ctx context.Context, config member.Config, identity *member.Identity) (*handOver, error) {
	if err := config.Write(s.ConfigFile); err != nil {
		return nil, err
	}
	if err := member.ReplaceFile(s.path(unfinishedFile), nil, 0o600); err != nil {
		return nil, err
	}
	s.page.Release()
	if err := identity.Write(s.State); err != nil {
		return nil, err
	}
	s.show("Holdfast is starting on this machine.\n\n")
	warning, err := s.finish(ctx, identity)
	if err == nil {
		err = s.retry(ctx, func() error { return s.serveMember(ctx, identity) })
	}
	if err != nil {
		return nil, fmt.Errorf("this machine is a member now, but has no console yet: %v. It keeps trying; see its screen", err)
	}
	console, certificate, err := s.console(ctx)
	if err != nil {
		return nil, err
	}
	if console.Address == withPort(config.Network.Management, s.PagePort) {
		console.Url = "/" // the browser may know the machine by a name, or reach it through a forwarded port
	}
	return &handOver{Pool: identity.Pool, URL: console.Url, Fingerprint: remote.Fingerprint(certificate.Leaf.Raw), Warning: warning}, nil
}

// finish does what remains once the machine has its identity. Each step can be repeated.
func (s *service) finish(ctx context.Context, identity *member.Identity) (warning string, err error) {
	if identity.Forgets(s.State, journal.File, time.Now()) != nil {
		// The daemon did not start within an hour, and would now refuse to. The pool never existed.
		return "", errors.Join(errors.New("the pool has to be created again"), member.SetIdentityAside(s.State))
	}
	if err := s.retry(ctx, func() error { return s.System.StartDaemon(ctx) }); err != nil {
		return "", err
	}
	if identity.ID == identity.Founder {
		err = s.openConsole(ctx)
	} else {
		warning, err = s.removeReplaced(ctx, identity.Name)
	}
	if err != nil {
		return "", err
	}
	return warning, s.clearUnfinished()
}

func (s *service) clearUnfinished() error {
	err := os.Remove(s.path(unfinishedFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return atomicfile.SyncFolder(filepath.Dir(s.ConfigFile)) // or a power cut could bring back admin's first password
}

// openConsole gives a new pool the user admin, and switches remote access on.
func (s *service) openConsole(ctx context.Context) error {
	hash, err := member.ReadSetupPassword(s.ConfigFile)
	if err != nil {
		return err
	}
	settings := &v1.PoolSettings{Values: map[string]string{"remote.enabled": "on"}}
	admin := &v1.SetPasswordRequest{User: "admin", Role: api.Admin.Name(), Hash: hash}
	return s.retry(ctx, func() error {
		if err := s.do(ctx, &v1.DoRequest{Order: &v1.DoRequest_Settings{Settings: settings}}); err != nil {
			return err
		}
		_, err := api.ServiceClient(s.pool, rpc.NewPasswordsClient).Set(ctx, connect.NewRequest(admin))
		return err
	})
}

// removeReplaced has the members leave whose name this machine has taken. The pool refuses that if it could lose data, and then the
// decision is the operator's.
func (s *service) removeReplaced(ctx context.Context, name string) (warning string, err error) {
	var status *v1.StatusResponse
	err = s.retry(ctx, func() (err error) {
		status, err = s.status(ctx)
		return err
	})
	for _, m := range status.GetMembers() {
		if !isReplaced(m, name) {
			continue
		}
		if err := s.remove(ctx, m.Name); ctx.Err() != nil {
			return "", errors.Join(err, ctx.Err())
		} else if err != nil {
			warning += fmt.Sprintf("The former installation is still a member, as %s: %v ", m.Name, err)
		}
	}
	return warning, err
}
