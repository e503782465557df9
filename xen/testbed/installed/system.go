package installed

import (
	"cmp"
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"time"

	"holdfast/xen/api"
	"holdfast/xen/daemon"
	"holdfast/xen/member"
	"holdfast/xen/member/cabling"
	"holdfast/xen/testbed/launch"
)

// system implements setup.System.
type system struct{ *Machine }

func (s system) Address() (string, error)         { return s.IP, nil }
func (s system) IsRootPassword(given string) bool { return given == s.Password }
func (s system) FindXen() error                   { return nil }

func (s system) Show(text string) error {
	s.screen.Store(text)
	return nil
}

func (s system) nics() cabling.Host {
	return cabling.Host{Folder: s.Path("interfaces.d"), Kind: "veth"}
}

func (s system) Probe(ctx context.Context, configured map[string]string) (report cabling.Report, err error) {
	if s.inside != nil {
		s.inside(func() { report, err = s.nics().Probe(ctx, configured) })
	}
	return report, err
}

func (s system) Search(ctx context.Context, configured map[string]string, least time.Duration) (report cabling.Report, err error) {
	if s.inside != nil {
		s.inside(func() { report, err = s.nics().Search(ctx, configured, least) })
	}
	return report, err
}

func (s system) Assign(link string, end cabling.End) (err error) {
	if s.inside != nil {
		s.inside(func() { err = s.nics().Assign(link, end) })
	}
	return err
}

func (s system) StartDaemon(context.Context) error {
	if s.DaemonFails.Load() {
		return errors.New("the daemon does not start")
	}
	if s.stopDaemon != nil {
		return nil
	}
	identity, identityErr := member.ReadIdentity(s.Path(""))
	config, configErr := member.ReadConfig(s.Path("holdfast.toml"))
	if err := cmp.Or(identityErr, configErr, os.WriteFile(s.Path("enabled"), nil, 0o600)); err != nil {
		return err
	}
	cfg := daemon.NewConfig(identity, config.Network.Addresses())
	cfg.State, cfg.Log, cfg.Remote, cfg.Simulated, cfg.Boot = s.Path(""), s.log(), config.API, true, "boot"
	cfg.ConfigFile = s.Path("holdfast.toml")
	cfg.Engine.Timing.SuspectAfter = 3 * time.Second // for a busy machine
	if s.role == member.Host {
		cfg.Hypervisor, cfg.Disks = s.Guests, daemon.Disks{Folder: filepath.Join(s.Folder, "disks"), Sockets: s.Path("")}
	}
	listener, err := net.Listen("unix", s.Path(member.Socket))
	if err != nil {
		return err
	}
	process := launch.New(context.Background())
	process.Listen = func(operators api.Member) (*api.Server, error) {
		return api.Serve(listener, operators, cfg.Log, func(net.Conn) (api.Principal, error) { return api.Principal{Name: "root", Role: api.Admin}, nil }), nil
	}
	process.Start(cfg)
	if err := process.Ready(); err != nil {
		return errors.Join(err, listener.Close())
	}
	s.stopDaemon = func() { _, _ = process.Stop(nil), listener.Close() }
	return nil
}

func (s system) RestartDaemon(ctx context.Context) error {
	s.endDaemon()
	return s.StartDaemon(ctx)
}

func (m *Machine) endDaemon() {
	if m.stopDaemon != nil {
		m.stopDaemon()
		m.stopDaemon = nil
	}
}
