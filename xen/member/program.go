package member

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
)

// CheckDaemon returns the version of the daemon in a file, and an error if it could not start with these arguments. The version is
// empty if the program does not tell it.
func CheckDaemon(ctx context.Context, program string, args ...string) (version string, err error) {
	said, err := exec.CommandContext(ctx, program, "--version").Output()
	if version = strings.TrimSpace(string(said)); err != nil {
		return "", fmt.Errorf("%s --version failed, so it is damaged or of an earlier release: %w", program, err)
	}
	if said, err = exec.CommandContext(ctx, program, append([]string{"--check"}, args...)...).CombinedOutput(); err != nil {
		reason, _, _ := strings.Cut(strings.TrimSpace(string(said)), "\n")
		if reason == "" {
			reason = err.Error()
		}
		return version, fmt.Errorf("%s --check failed: %.300s", program, strings.TrimPrefix(reason, "holdfastd: "))
	}
	return version, nil
}
