package backend

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"holdfast/reports"
	"holdfast/scenarios"
	"holdfast/scenarios/script"
)

// Daemons is the backend.
type Daemons struct{}

var _ scenarios.Backend = Daemons{}

// Run runs a script on a new pool, and removes that afterwards. The daemons' logs go to the options' Trace.
func (d Daemons) Run(ctx context.Context, s *script.Script, opt scenarios.Options) (result *reports.Scenario, err error) {
	if err := d.Supports(s); err != nil {
		return nil, fmt.Errorf("scenario %s: %w", s.Name, err)
	}
	folder, err := tempFolder()
	if err != nil {
		return nil, fmt.Errorf("scenario %s: %w", s.Name, err)
	}
	defer func() { err = errors.Join(err, remove(folder)) }()
	p := newPool(s, opt, folder)
	defer p.close()
	return scenarios.Drive(ctx, s, p, opt)
}

// remove tries twice, because a daemon's workers may finish one more job after its Run has returned.
func remove(folder string) error {
	if os.RemoveAll(folder) == nil {
		return nil
	}
	time.Sleep(time.Second)
	return os.RemoveAll(folder)
}

// tempFolder prefers memory: some of a daemon's files are real, and waiting for their fsync would prove nothing.
func tempFolder() (string, error) {
	const pattern = "holdfast-pool-"
	if folder, err := os.MkdirTemp("/dev/shm", pattern); err == nil {
		return folder, nil
	}
	return os.MkdirTemp("", pattern)
}
