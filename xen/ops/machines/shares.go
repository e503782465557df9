package machines

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"strings"
	"sync"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/base/iolock"
	"holdfast/xen/core/node"
	"holdfast/xen/ops/upgrade"
	"holdfast/xen/pool/backup"
	"holdfast/xen/pool/cluster"
)

// mountInterval is how often a host mounts the shares that it lacks. No share is in its fstab, so none can hold up a boot.
const mountInterval = time.Minute

// Share is a backup destination on a file server.
type Share struct {
	Address  string `json:"address"`
	User     string `json:"user,omitempty"`
	Password string `json:"password,omitempty"`
}

// Shares is the pool's document with those, by the names of their destinations.
type Shares map[string]Share

// SharesKey is the key of that document.
var SharesKey = model.DocumentKey{Number: node.DocumentShares}

// MountPoint returns the folder of a share's destination.
func MountPoint(name string) string { return path.Join(api.SharesFolder, name) }

// ReadShares returns the shares of the pool's destinations, in a map that the caller may change.
func ReadShares(n node.Documents) Shares {
	shares := Shares{}
	if n.Read(SharesKey, &shares) { // an earlier release removes a destination without its share
		folders := backup.ReadPoolWide(n).Folders
		maps.DeleteFunc(shares, func(name string, _ Share) bool { return folders[name] != MountPoint(name) })
	}
	return shares
}

// NewShare accepts the usual ways to write an address. Its error does not repeat one that may have a password.
func NewShare(address, user, password string) (Share, error) {
	if HasCredentials(address) {
		return Share{}, upgrade.Refuse(model.CodeInvalid, "", "Give the user and the password separately, and not in the address.")
	}
	if rest, is := strings.CutPrefix(address, "nfs://"); is {
		server, folder, _ := strings.Cut(rest, "/")
		address = strings.TrimSuffix(server, ":") + ":/" + folder
	} else if strings.HasPrefix(address, `\\`) {
		address = strings.ReplaceAll(address, `\`, "/")
	}
	address = strings.TrimPrefix(strings.TrimPrefix(address, "smb:"), "cifs:")
	switch isSMB := strings.HasPrefix(address, "//"); {
	case !isSMB && user+password != "":
		return Share{}, upgrade.Refuse(model.CodeInvalid, "", "An NFS share takes no user or password. Allow the hosts' addresses on its server.")
	case user == "" && password != "":
		return Share{}, upgrade.Refuse(model.CodeInvalid, "", "A password needs a user.")
	}
	return Share{address, user, password}, nil
}

// HasCredentials reports whether an address is like smb://user:password@server/share.
func HasCredentials(address string) bool {
	_, rest, isURL := strings.Cut(strings.ReplaceAll(address, `\`, "/"), "//")
	beforeAt, _, hasAt := strings.Cut(rest, "@")
	return isURL && hasAt && (strings.Contains(beforeAt, ":") || !strings.Contains(beforeAt, "/"))
}

func (shares Shares) job(dryRun bool) *v1.HelperRequest {
	wanted := &v1.HelperRequest_Shares{Shares: map[string]*v1.Share{}}
	for name, share := range shares {
		wanted.Shares[name] = &v1.Share{Address: share.Address, User: share.User, Password: share.Password}
	}
	return &v1.HelperRequest{DryRun: dryRun, Job: &v1.HelperRequest_Mount{Mount: wanted}}
}

// TryShare has all hosts write to a share. One that can is enough, and the warning names the others. The error is api.ErrNoHelper if
// no host is able to mount anything.
func (s *Service) TryShare(ctx context.Context, name string, share Share) (warning string, err error) {
	pool, err := s.node.Snapshot()
	if err != nil {
		return "", err
	}
	var usable, tried bool
	for _, a := range s.askAll(ctx, pool, pool.Members().Hosts, Shares{name: share}.job(true), describeTimeout) {
		tried = tried || !lacksHelper(a.err)
		if why := a.GetErrors()[name]; why != "" {
			a.err = errors.New(why)
		}
		if a.err != nil {
			warning += fmt.Sprintf(" %s cannot use it: %v.", a.name, a.err)
		}
		usable = usable || a.err == nil
	}
	switch {
	case !tried:
		return "", api.ErrNoHelper
	case !usable:
		return "", upgrade.Refuse(model.CodeInvalid, "", "No host can use %s.%s", share.Address, warning)
	}
	return warning, nil
}

func lacksHelper(err error) bool { return errors.Is(err, api.ErrNoHelper) }

// MountEverywhere has the reachable hosts follow a change of the shares now. It fails if none of them has mounted the one with a name.
func (s *Service) MountEverywhere(ctx context.Context, name string) error {
	pool, err := s.node.Snapshot()
	if err != nil {
		return err
	}
	heard, _ := pool.Reach()
	var calls sync.WaitGroup
	failures := make([]error, model.MaxNode+1)
	for host := range (pool.Members().Hosts & heard).All() {
		calls.Go(func() {
			_, failures[host] = cluster.Ask[string, struct{}](ctx, s.cfg.Cluster, host, methodMount, &name, jobTimeout)
		})
	}
	calls.Wait()
	err = errUnreachable
	for host := range (pool.Members().Hosts & heard).All() {
		if err = failures[host]; err == nil {
			return nil
		}
	}
	return fmt.Errorf("the destination is defined, but no host has mounted its share yet: %w", err)
}

func (s *Service) answerMount(ctx context.Context, _ model.NodeID, name *string) (*struct{}, error) {
	if err := s.node.CatchUp(ctx); err != nil {
		return nil, err
	}
	failures, err := s.mount(ctx)
	if err == nil && failures[*name] != "" {
		err = errors.New(failures[*name])
	}
	return &struct{}{}, err
}

// mounts is what a host knows of its own.
type mounts struct {
	mu   iolock.Mutex // keeps an earlier list of shares from overtaking a later one
	none bool         // the helper has confirmed that nothing is mounted
}

func (s *Service) runMounts() {
	ctx := s.node.Context()
	for running := true; running; running = s.node.Sleep(mountInterval) {
		if _, err := s.mount(ctx); err != nil && !errors.Is(err, api.ErrNoHelper) && ctx.Err() == nil {
			s.node.Log().Warn("cannot mount the pool's shares", "error", err)
		}
	}
}

// mount brings a host's mounts into line with the pool's log, and reports those that are missing.
func (s *Service) mount(ctx context.Context) (failures map[string]string, err error) {
	s.mounts.mu.Lock()
	defer s.mounts.mu.Unlock()
	pool, err := s.node.Snapshot()
	if err != nil {
		return nil, err
	}
	shares := ReadShares(pool)
	if !pool.Members().Hosts.Has(pool.Self()) || len(shares) == 0 && s.mounts.none {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, jobTimeout)
	defer cancel()
	response, err := s.call(ctx, shares.job(false))
	if err != nil {
		return nil, err
	}
	s.mounts.none = len(shares) == 0
	if len(response.Errors) > 0 {
		failures = response.Errors
	}
	if !pool.Decides() {
		return failures, nil
	}
	return failures, s.changeReport(ctx, func(r *report) { r.Unmounted = failures })
}
