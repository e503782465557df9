package compat

// After a release, this file is compiled alone in its source tree. So it uses nothing of the other files.

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/api"
	"holdfast/xen/daemon"
	"holdfast/xen/member"
	"holdfast/xen/testbed/launch"
	"holdfast/xen/testbed/memory"
)

// setupVariable makes the test program a member. It holds a setup.
const setupVariable = "HOLDFAST_COMPAT_MEMBER"

// workDir names the working directory of a member, which is its state folder. The pool's log has the paths of disks, and
// these stay valid when a stored pool is unpacked elsewhere.
const workDir = "/proc/self/cwd"

// setup is what a member's process is told.
type setup struct {
	Name      string
	Addresses [model.NumLinks]string
	Sockets   string            // the folder for the sockets of the API and of disks
	Token     string            // for its first start; empty: it founds the pool
	Redirect  map[string]string // the addresses that stand in for those of a stored pool

	Identities  map[string]string // those that the files of a stored pool had, by their present ones
	ClockBehind time.Duration     // of the clock by which sessions expire
}

// countReply is a member's answer to a line with the name of a guest, which then counts once.
type countReply struct {
	Count      uint64   // 0: the guest did not answer
	Complaints []string // of guests whose disk does not match their memory
}

// redirect applies setup.Redirect and setup.Identities. It is nil in a released member.
var redirect func(*daemon.Config, *setup)

// addFeatures configures what earlier releases lack. It is nil in their members.
var addFeatures func(*daemon.Config, *setup)

// commandVariable makes the test program the command line, if it is not empty.
const commandVariable = "HOLDFAST_COMPAT_COMMAND"

// runCommand runs the command line with the program's arguments, and returns an exit code. It is nil where addFeatures is.
var runCommand func() int

func TestMain(m *testing.M) {
	if os.Getenv(commandVariable) != "" {
		os.Exit(runCommand())
	}
	text := os.Getenv(setupVariable)
	if text == "" {
		os.Exit(m.Run())
	}
	var s setup
	err := json.Unmarshal([]byte(text), &s)
	if err == nil {
		err = s.run()
	}
	fmt.Fprintln(os.Stderr, "the member has ended:", err)
	os.Exit(1)
}

// run runs the daemon until the process is killed or its input is closed.
func (s *setup) run() error {
	process := launch.New(context.Background())
	defer process.Cancel(nil)
	identity, err := s.identity(process.Context())
	if err != nil {
		return err
	}
	cfg := daemon.NewConfig(identity, s.Addresses)
	cfg.BePatient(2) // a busy machine must not take a slow member for a dead one
	cfg.State, cfg.Boot, cfg.Poll = workDir, time.Now().String(), 0
	cfg.Log = slog.New(slog.NewTextHandler(os.Stderr, nil))
	guests := &memory.Network{}
	if identity.Role == member.Host {
		host := guests.NewHost()
		host.GiveDisks(func(guest string) string { return filepath.Join(s.Sockets, guest+".disk") })
		cfg.Hypervisor, cfg.Disks = host, daemon.Disks{Folder: filepath.Join(workDir, "disks"), Sockets: s.Sockets}
	}
	if addFeatures != nil {
		addFeatures(&cfg, s)
	}
	if s.Redirect != nil {
		redirect(&cfg, s)
	}
	process.Listen = func(operators api.Member) (*api.Server, error) {
		return api.Listen(filepath.Join(s.Sockets, "api"), operators, cfg.Log)
	}
	cfg.Started = func(*daemon.Daemon) {
		fmt.Println("ready")
		go func() { process.Cancel(serveCounts(process.Context(), guests)) }()
	}
	process.Start(cfg)
	return process.Wait()
}

// identity reads who the member is. At its first start it founds the pool or joins it, as holdfast init and join do.
func (s *setup) identity(ctx context.Context) (*member.Identity, error) {
	identity, err := member.ReadIdentity(workDir)
	if !errors.Is(err, member.ErrNone) {
		return identity, err
	}
	if s.Token == "" {
		identity = &member.Identity{Pool: "plant", ID: 1, Name: s.Name, Role: member.Host, Founder: 1}
		identity.Key, err = member.NewKey()
	} else {
		identity, err = s.join(ctx)
	}
	if err != nil {
		return nil, err
	}
	return identity, identity.Write(workDir)
}

func (s *setup) join(ctx context.Context) (*member.Identity, error) {
	token, err := member.ParseToken(s.Token)
	if err != nil {
		return nil, err
	}
	for end := time.Now().Add(time.Minute); ; time.Sleep(100 * time.Millisecond) { // the pool admits one member at a time
		identity, err := member.Join(ctx, token, s.Name, s.Addresses)
		if err == nil || time.Now().After(end) {
			return identity, err
		}
	}
}

func serveCounts(ctx context.Context, guests *memory.Network) error {
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		ctx, cancel := context.WithTimeout(ctx, time.Minute)
		count, _ := guests.Count(ctx, lines.Text())
		cancel()
		if err := json.NewEncoder(os.Stdout).Encode(countReply{count, guests.Complaints()}); err != nil {
			return err
		}
	}
	return errors.New("the test has ended")
}
