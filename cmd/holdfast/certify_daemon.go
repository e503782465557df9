//go:build linux && !nolab

package main

import (
	"bytes"
	"context"
	"os"
	"path/filepath"

	"holdfast/reports"
	"holdfast/reports/render"
	"holdfast/scenarios"
	"holdfast/scenarios/script"
	"holdfast/xen/lab/certify"
)

// daemonRunner is the backend of real daemons. It keeps their logs below the report's folder.
type daemonRunner struct {
	scenarios.Backend
	out string
}

func openDaemons(f *certifyFlags) (scenarios.Backend, error) {
	return daemonRunner{certify.Daemons(), f.out}, os.MkdirAll(filepath.Join(f.out, "logs"), 0o755)
}

func (d daemonRunner) Run(ctx context.Context, s *script.Script, o runOptions) (*reports.Scenario, error) {
	var log bytes.Buffer
	o.Trace = &log
	result, err := d.Backend.Run(ctx, s, o)
	if err != nil {
		return nil, err
	}
	return result, render.WriteFile(filepath.Join(d.out, "logs", s.Name+".log"), log.Bytes())
}
