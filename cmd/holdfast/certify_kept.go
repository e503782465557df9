//go:build linux && !nolab

package main

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"holdfast/reports"
	"holdfast/reports/render"
	"holdfast/scenarios/script"
	"holdfast/xen/lab/certify"
)

// keptResult is what came of one script, as it is kept while others run: a series on real hosts takes hours and may be interrupted.
type keptResult struct {
	// Circumstances are a digest of all that the result depends on. A result under others is made anew.
	Circumstances string            `json:"circumstances"`
	Scenario      *reports.Scenario `json:"scenario"`
}

// results keeps them in a folder, one file for each script.
type results struct {
	folder   string
	programs string // digest of all programs that take part
	samePool bool   // scripts begin on what others left
	cpus     int    // of each host
	machines string // the flags that choose stock machines
}

// openResults finds out which programs would make results now: this one, the hosts' first process, and what hosts get of Holdfast.
func openResults(folder, first, hostFiles string) (*results, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	sum := sha256.New()
	add := func(path string, d fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil // whoever needs it says so
		}
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		file, err := os.Open(path)
		if err != nil {
			return err
		}
		defer file.Close()
		_, err = io.Copy(sum, file)
		return err
	}
	for _, programs := range []string{self, first, hostFiles} {
		if err := filepath.WalkDir(programs, add); err != nil {
			return nil, fmt.Errorf("which programs take part: %w", err)
		}
	}
	return &results{folder: folder, programs: hex.EncodeToString(sum.Sum(nil))}, nil
}

func (r *results) path(s *script.Script) string { return filepath.Join(r.folder, s.Name+".json") }

// circumstances are of one script with one driver and guest.
func (r *results) circumstances(s *script.Script, driver string, o certify.Options) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%s %s %d %s %s %d %s %d %v %d %t %d%s",
		r.programs, script.Hash(s), certify.Format, driver, o.Kind, o.VCPUs, o.Service, o.Seed, o.Pace, o.Rounds, r.samePool, r.cpus, r.machines))
	return hex.EncodeToString(sum[:])
}

// find returns the result of an interrupted run, nil if there is none that counts. One that cannot be read does not.
func (r *results) find(s *script.Script, circumstances string) *reports.Scenario {
	text, err := os.ReadFile(r.path(s))
	var kept keptResult
	if err != nil || json.Unmarshal(text, &kept) != nil || kept.Circumstances != circumstances {
		return nil
	}
	return kept.Scenario
}

func (r *results) keep(s *script.Script, circumstances string, result *reports.Scenario) error {
	text, err := json.Marshal(keptResult{circumstances, result})
	if err == nil {
		err = os.MkdirAll(r.folder, 0o755)
	}
	if err == nil {
		err = render.WriteFile(r.path(s), text)
	}
	return err
}

// done forgets them: the series is whole, and the next one begins anew.
func (r *results) done() error { return os.RemoveAll(r.folder) }
