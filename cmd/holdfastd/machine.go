package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"

	"holdfast/xen/base/version"
	"holdfast/xen/member"
)

// installed returns daemon.Config.Installed. It starts no process for as long as the file at path is the one that runs.
func installed(path string, args []string) func(context.Context) (string, error) {
	running, statErr := os.Stat("/proc/self/exe")
	return func(ctx context.Context) (string, error) {
		now, err := os.Stat(path)
		switch err = errors.Join(statErr, err); {
		case err != nil:
			return "", err
		case os.SameFile(running, now):
			return version.Number(), nil
		}
		return member.CheckDaemon(ctx, path, args...)
	}
}

// underSystemd reports whether the daemon is started again when it ends.
func underSystemd() bool { return os.Getenv("NOTIFY_SOCKET") != "" }

// inDom0 reports whether this kernel is the control domain of Xen.
func inDom0() bool {
	capabilities, err := os.ReadFile("/proc/xen/capabilities")
	return err == nil && strings.Contains(string(capabilities), "control_d")
}

// resetHost has dom0's kernel reboot the host immediately. Unlike reboot(2), this does not shut devices down or flush their caches.
// The setting kernel.sysrq applies only to the keyboard.
func resetHost() error { return os.WriteFile("/proc/sysrq-trigger", []byte("b"), 0) }

// powerOffHost has systemd stop all services and power the host off. It returns when that has begun.
func powerOffHost() error {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	if said, err := exec.CommandContext(ctx, "systemctl", "--no-block", "--ignore-inhibitors", "poweroff").CombinedOutput(); err != nil {
		return fmt.Errorf("systemctl poweroff: %w: %s", err, strings.TrimSpace(string(said)))
	}
	return nil
}
