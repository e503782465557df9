// Package setup forms a pool from a browser. It is holdfast-setup.service, which runs as root beside the daemon on an installed machine.
//
//	in no pool   the set-up page on the console's port, behind the installer's password
//	    │ create, or join through a sponsor
//	unfinished   the machine has its identity; the rest is repeated until it is done, also after a reboot
//	    │
//	a member     the daemon has the console's port; the service is a sponsor on JoinPort, behind root's password
//
// A sponsor is the member through which a machine joins. It finds the cables to that machine, and invites it. A member is root on all
// hosts, so that takes root's password, and neither a console's session nor a user's password will do. The invitation goes from
// machine to machine, and never to a browser.
//
// The state is in files, and is read anew for each step. One mutex lets one step run at a time.
package setup

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"holdfast/xen/api"
	rpc "holdfast/xen/api/holdfast/v1/holdfastv1connect"
	"holdfast/xen/member"
	"holdfast/xen/member/cabling"
	"holdfast/xen/web/remote"
)

// The service's files, beside holdfast.toml. The state folder will not do, because on a witness it does not belong to root.
const (
	certificateFile = "setup-certificate.pem"
	receiptFile     = "installed" // the installer writes it
	unfinishedFile  = "setup-unfinished"
)

// stepTimeout limits a call, and an attempt to finish. It allows for emulated machines.
const stepTimeout = 4 * time.Minute

// Config describes the machine.
type Config struct {
	System                 System
	Log                    *slog.Logger
	Name                   string
	Role                   member.Role
	ConfigFile, State, Run string
	// PagePort is the console's default port. JoinPort is the same on all machines.
	PagePort, JoinPort int
	// Ranges are where new replication links get their subnets.
	Ranges []netip.Prefix
	// ProbeTime is how long a sponsor looks for cables. It includes the time in which the NICs negotiate their speed.
	ProbeTime time.Duration
	// BlockedTime is how much longer it waits for a NIC that a switch may be blocking.
	BlockedTime time.Duration
	// Interval is the time between two looks at the machine's state.
	Interval time.Duration
}

// System is the operating system.
type System interface {
	// Address returns the management address of a machine whose configuration has none.
	Address() (string, error)
	// Show puts a text above the log-in prompts.
	Show(text string) error
	IsRootPassword(password string) bool
	// FindXen returns why the machine cannot be a host, or nil.
	FindXen() error
	// StartDaemon starts it unless it runs, and has it started after each boot.
	StartDaemon(context.Context) error
	RestartDaemon(context.Context) error
	// Probe, Search and Assign are those of cabling.Host.
	Probe(ctx context.Context, configured map[string]string) (cabling.Report, error)
	Search(ctx context.Context, configured map[string]string, least time.Duration) (cabling.Report, error)
	Assign(link string, end cabling.End) error
}

type service struct {
	Config
	ctx  context.Context // ends with the service
	pool rpc.PoolClient

	mu            sync.Mutex
	page, sponsor *remote.Guarded
	shown         string
}

// Run serves until ctx ends. On a machine without the installer's password it returns at once.
func Run(ctx context.Context, cfg Config) error {
	s := &service{Config: cfg, ctx: ctx, pool: api.Dial(filepath.Join(cfg.Run, member.Socket))}
	_, err := member.ReadSetupPassword(s.ConfigFile)
	if errors.Is(err, fs.ErrNotExist) {
		s.Log.Info("there is nothing to do without a password", "reason", err)
		return nil
	}
	if err != nil {
		return err
	}
	s.page, s.sponsor = s.newPage(), s.newSponsor()
	defer s.close()
	for {
		s.reconcile()
		if !s.pause(ctx) {
			return nil
		}
	}
}

func (s *service) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.page.Close()
	s.sponsor.Close()
	s.show("")
}

func (s *service) path(file string) string { return filepath.Join(filepath.Dir(s.ConfigFile), file) }

// pause waits for one interval, and returns false if ctx ends.
func (s *service) pause(ctx context.Context) bool {
	select {
	case <-time.After(s.Interval):
		return true
	case <-ctx.Done():
		return false
	}
}

// reconcile makes the listeners and the screen agree with the machine's state, which the command line may have changed too.
func (s *service) reconcile() {
	s.mu.Lock()
	defer s.mu.Unlock()
	ctx, cancel := context.WithTimeout(s.ctx, stepTimeout)
	defer cancel()
	identity, err := member.ReadIdentity(s.State)
	if errors.Is(err, member.ErrNone) {
		s.sponsor.Release()
		err = s.servePage()
	} else if s.page.Release(); err == nil {
		err = s.serveMember(ctx, identity)
	}
	if err != nil {
		s.sponsor.Release()
		s.show(fmt.Sprintf("Holdfast has no web console on this machine now:\n%v\n\n", err))
	}
}

func (s *service) servePage() error {
	if err := s.clearUnfinished(); err != nil { // it must not apply to a pool that the command line forms
		return err
	}
	config, err := s.readConfig()
	if err != nil {
		return err
	}
	certificate, err := s.pageCertificate()
	if err != nil {
		return err
	}
	address := withPort(config.Network.Management, s.PagePort)
	if err := s.page.Serve(address, certificate); err != nil {
		return err
	}
	s.announce("To create or join a Holdfast pool", "https://"+address+"/", certificate)
	return nil
}

func (s *service) serveMember(ctx context.Context, identity *member.Identity) error {
	if _, err := os.Stat(s.path(unfinishedFile)); err == nil {
		if _, err := s.finish(ctx, identity); err != nil {
			return err
		}
	}
	console, certificate, err := s.console(ctx)
	if err != nil {
		return err
	}
	s.announce("To manage this Holdfast pool", console.Url, certificate)
	ip, _, _ := net.SplitHostPort(console.Address)
	if err := s.sponsor.Serve(withPort(ip, s.JoinPort), certificate); err != nil {
		s.Log.Warn("no machine can join through this one", "error", err)
	}
	return nil
}

// readConfig returns the machine's configuration, with a management address in any case.
func (s *service) readConfig() (member.Config, error) {
	config, err := member.ReadConfig(s.ConfigFile)
	if err == nil && config.Network.Management == "" {
		config.Network.Management, err = s.System.Address()
	}
	return config, err
}

func withPort(ip string, port int) string { return net.JoinHostPort(ip, strconv.Itoa(port)) }

// announce shows the fingerprint in two lines, for a screen of 80 columns.
func (s *service) announce(purpose, url string, certificate *tls.Certificate) {
	fingerprint := remote.Fingerprint(certificate.Leaf.Raw)
	half := len(fingerprint)/2 + 1
	s.show(fmt.Sprintf("%s, open %s\nIts certificate has the SHA-256 fingerprint\n  %s\n  %s\n\n", purpose, url, fingerprint[:half], fingerprint[half:]))
}

func (s *service) show(text string) {
	if text == s.shown {
		return
	}
	if err := s.System.Show(text); err != nil {
		s.Log.Warn("cannot update the screen", "error", err)
		return
	}
	s.shown = text
	s.Log.Info("updated the screen", "text", text)
}

// step makes a call of a function. It goes on if its caller disconnects. forMembers says whether the machine must be in a pool, or in
// none: that may have changed while the call waited for its turn.
func step[Request, Response any](s *service, forMembers bool, do func(context.Context, Request) (Response, error)) remote.GuardedCall {
	return func(arguments json.RawMessage) (any, error) {
		var request Request
		if err := json.Unmarshal(arguments, &request); err != nil {
			return nil, fmt.Errorf("the arguments are not valid: %w", err)
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		switch identity, err := member.ReadIdentity(s.State); {
		case s.ctx.Err() != nil:
			return nil, s.ctx.Err()
		case err == nil && !forMembers:
			return nil, fmt.Errorf("this machine already belongs to the pool %s. Reload the page", identity.Pool)
		case err != nil && (forMembers || !errors.Is(err, member.ErrNone)):
			return nil, err
		}
		ctx, cancel := context.WithTimeout(s.ctx, stepTimeout)
		defer cancel()
		return do(ctx, request)
	}
}
