package compat

// Members of the latest release have this file too, but not those of earlier ones.

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"holdfast/cmd/holdfast/operate"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/base/atomicfile"
	"holdfast/xen/daemon"
	"holdfast/xen/hypervisor"
	"holdfast/xen/member"
	"holdfast/xen/testbed/fakehelper"
	"holdfast/xen/testbed/memory"
)

// backupFolder is a destination of scheduled backups, and its folder in a host's state folder.
const backupFolder = "vault"

// These folders are in a host's state folder too.
const (
	scriptFolder = "offsite" // where the scripts of the destination of that name work
	backupRoot   = "mnt"     // has the pool-wide destinations
)

// destinations returns those that a host defines itself.
func destinations() member.Destinations {
	folder := member.Destination{Folder: filepath.Join(workDir, backupFolder)}
	enter := fmt.Sprintf("cd /proc/%d/cwd/%s\n", os.Getpid(), scriptFolder)
	return member.Destinations{
		backupFolder: folder,
		"none":       folder, // without such a destination, the word means off
		scriptFolder: {
			Command: enter + "cat > $HOLDFAST_ID.tar",
			Verify:  enter + "cat $HOLDFAST_ID.tar",
			Prune:   enter + "echo $HOLDFAST_POOL $HOLDFAST_VM $HOLDFAST_ID $HOLDFAST_KEEP $HOLDFAST_KEEP_HOURS > partial; mv partial pruned",
		},
	}
}

// These files are in a member's state folder.
const (
	loginFile        = "login.json"    // of the command line that runs there
	systemFolder     = "system"        // what a qualification takes for the machine's root
	unbootableSuffix = ".unbootable"   // after the name of a guest that the host fails to boot
	bootedSuffix     = ".booted"       // after the name of a guest: the configuration with which it was last booted here
	measuredFile     = "measured"      // if it exists, the hypervisor says how much memory it has
	writerFile       = "writer"        // the name of a guest on shared storage that the previous daemon was taking in
	clockSuffix      = ".clock"        // after the name of a guest: the offset in seconds to which it sets its clock
	helperFile       = "helper"        // if it exists, the host has a helper, and a security update is pending
	installErrorFile = "uninstallable" // why that helper fails to install it
	mountedFile      = "mounted"       // the address, user and password of the share that it has mounted
)

// powerCutRequest is the line with which a member asks the test to kill it, for a reset or to power off.
const powerCutRequest = "cut the power\n"

func init() {
	runCommand = commandLine
	addFeatures = func(cfg *daemon.Config, s *setup) {
		cfg.Clock = func() time.Time { return time.Now().Add(-s.ClockBehind) }
		if host, isHost := cfg.Hypervisor.(*memory.Host); isHost {
			cfg.Hypervisor = &sanHost{Host: host, writers: inheritedWriters()}
			cfg.Backups, cfg.BackupRoots = destinations(), []string{filepath.Join(workDir, backupRoot)}
			cfg.SystemRoot = filepath.Join(workDir, systemFolder)
			cfg.Reset, cfg.PowerOff = requestPowerCut, requestPowerCut
			cfg.RecoveryTestTime = time.Second
			host.Load(checkBootable)
			if _, err := os.Stat(helperFile); err == nil {
				cfg.Helper = newHelper(s.Name)
			}
			if _, err := os.Stat(measuredFile); err == nil {
				host.Change(func(m *hypervisor.Machine) { m.Memory = 2 * m.Free })
			}
		}
	}
}

func newHelper(name string) api.Helper {
	machine := fakehelper.New(name, func() { _ = requestPowerCut() })
	machine.Release()
	if why, err := os.ReadFile(installErrorFile); err == nil {
		machine.Fail("install", string(why))
	}
	return func(ctx context.Context, request *v1.HelperRequest) (*v1.HelperResponse, error) {
		for _, share := range request.GetMount().GetShares() {
			if err := atomicfile.Replace(mountedFile, []byte(share.Address+" "+share.User+" "+share.Password)); err != nil {
				return nil, err
			}
		}
		return machine.Serve(ctx, request)
	}
}

func requestPowerCut() error {
	_, err := fmt.Print(powerCutRequest)
	return err
}

func checkBootable(guest string) error {
	if reason, err := os.ReadFile(guest + unbootableSuffix); err == nil {
		return errors.New(string(reason))
	}
	return nil
}

func commandLine() int {
	root := &cobra.Command{SilenceUsage: true}
	root.AddCommand(operate.Commands(operate.Terminal{
		In: os.Stdin, Out: os.Stdout, Err: os.Stderr, Now: time.Now, LoginFile: loginFile,
		Restart: func(context.Context) error { return member.ErrNoSystemd }, // the test restarts the member
	})...)
	root.SetArgs(os.Args[1:])
	err := root.Execute()
	if exit, is := errors.AsType[*operate.Exit](err); is {
		return exit.Code
	}
	if err != nil {
		return 1
	}
	return 0
}

// sanHost lets the pool have a VM on shared storage. Every path is a LUN without data, and the watchdog never resets the host.
type sanHost struct {
	*memory.Host

	mu      sync.Mutex
	writers map[string]bool
	timers  [hypervisor.WatchdogTimers]uint32
}

func inheritedWriters() map[string]bool {
	writers := map[string]bool{}
	if guest, err := os.ReadFile(writerFile); err == nil {
		writers[string(guest)] = true
	}
	return writers
}

func (h *sanHost) Create(ctx context.Context, definition hypervisor.Definition, remember hypervisor.Memory) (hypervisor.Domain, error) {
	if err := os.WriteFile(definition.Name+bootedSuffix, []byte(definition.Config), 0o600); err != nil {
		return nil, err
	}
	domain, err := h.Host.Create(ctx, definition, remember)
	if err != nil {
		return nil, err
	}
	offset, _ := os.ReadFile(definition.Name + clockSuffix) // most guests have none
	if seconds, parseErr := strconv.ParseInt(string(offset), 10, 64); parseErr == nil {
		err = h.Guest(definition.Name).SetClockOffset(seconds)
	}
	return domain, err
}

func (*sanHost) IdentifyDisk(path string) (hypervisor.DiskIdentity, error) {
	return hypervisor.DiskIdentity{Size: 1 << 20, ID: "uuid of " + path, Backing: "wwid of " + path}, nil
}

func (*sanHost) ProbeDisk(string) error           { return nil }
func (*sanHost) InvalidateDisk(string) error      { return nil }
func (*sanHost) CrashKernelLoaded() (bool, error) { return false, nil }

func (*sanHost) HangTimeout() (time.Duration, error) { return 3 * time.Second, nil }

// Each start of a member is a boot of its host, which no record of timers outlasts.
func (*sanHost) StoreTimers([]byte) error    { return nil }
func (*sanHost) LoadTimers() ([]byte, error) { return nil, nil }

func (h *sanHost) TrackWriter(guest string, _ hypervisor.Domain, _ []string) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.writers[guest] = true
	return nil
}

func (h *sanHost) UntrackWriter(guest string) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.writers, guest)
	return os.RemoveAll(writerFile)
}

func (h *sanHost) Writers() ([]string, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Sorted(maps.Keys(h.writers)), nil
}

func (h *sanHost) Fence(_ context.Context, guest string) error { return h.UntrackWriter(guest) }

func (h *sanHost) AllocateTimer(seconds uint32) (int, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	free := slices.Index(h.timers[:], 0)
	if free < 0 {
		return 0, hypervisor.ErrNoTimer
	}
	h.timers[free] = seconds
	return free + 1, nil
}

func (h *sanHost) SetTimer(timer int, seconds uint32) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.timers[timer-1] = seconds
	return nil
}
