package main

import (
	"context"
	"errors"
	"os"
	"strings"

	"holdfast/xen/member"
	"holdfast/xen/version"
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
