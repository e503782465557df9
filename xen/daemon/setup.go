package daemon

import (
	"context"
	"log/slog"

	"holdfast/xen/machine/setup"
)

// RunSetup is holdfast-setup.service, with which a browser forms a pool. It runs in a process of its own until ctx ends, and is given
// the daemon's configuration file and folders.
func RunSetup(ctx context.Context, configFile, state, run string, log *slog.Logger) error {
	cfg, err := setup.ThisMachine(configFile, state, run, log)
	if err != nil {
		return err
	}
	return setup.Run(ctx, cfg)
}
