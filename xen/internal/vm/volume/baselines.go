package volume

import (
	"errors"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"holdfast/engine/model"
	"holdfast/xen/disk"
	"holdfast/xen/internal/core/events"
	"holdfast/xen/internal/vm/vmenv"
)

const baselinePrefix = "baseline-"

// loadedBaseline is the result of reading a baseline's file.
type loadedBaseline struct {
	baseline *disk.Baseline
	err      error
}

func (s *Store) baselinePath(vm string) string {
	return filepath.Join(s.cfg.State, baselinePrefix+url.PathEscape(vm))
}

// loadBaselines reads all baselines in advance, because volumes are made in the loop. Only this daemon writes them from now on.
func (s *Store) loadBaselines() {
	if s.cfg.Folder == "" {
		return
	}
	files, err := os.ReadDir(s.cfg.State)
	if err != nil { // new ones are taken, and verified
		s.cfg.Node.Log().Error("list the baselines of copies", "error", err)
	}
	s.baselines = map[string]loadedBaseline{}
	for _, f := range files {
		if strings.HasPrefix(f.Name(), baselinePrefix) {
			path := filepath.Join(s.cfg.State, f.Name())
			b, err := disk.ReadBaseline(path)
			s.baselines[path] = loadedBaseline{b, err}
		}
	}
}

// takeBaseline returns the baseline that an earlier daemon took of a VM's copy, or nil.
func (s *Store) takeBaseline(env *vmenv.Env) *disk.Baseline {
	path := s.baselinePath(env.Name)
	loaded := s.baselines[path]
	env.Failed("read the baseline of the copy", loaded.err) // a new one is taken, and verified
	b := loaded.baseline
	if b == nil || b.Pool != s.cfg.Pool || b.VM != env.ID || b.Gen <= s.cfg.Node.Pool().Past(env.ID) {
		return nil
	}
	delete(s.baselines, path)
	return b
}

// checkUnguarded looks for changes from dom0 before a copy is opened that no guard has checked (R11). It reports whether the copy was set
// aside for them.
func (o *opener) checkUnguarded(r *role) (moved bool, err error) {
	only := r.InSync == model.Nodes(r.self)
	// The operator who started the VM from its recovery copy has given these devices up, and it is to return to them.
	givenUp := r.Former.Has(r.self) && len(r.onDevices()) > 0
	if exists(o.baselinePath) || givenUp || r.inSync() && !only {
		return false, nil
	}
	switch changed, err := disk.ChangedWhileClosed(o.cfg.Node.Context(), o.place); {
	case errors.Is(err, disk.ErrMaybeChanged):
		if only { // its journal may have acknowledged writes
			return false, nil
		}
	case err != nil || !changed:
		return false, err
	case only: // an operator has started the VM from it, which chooses it like keep-copy
		return false, o.acceptChanges()
	}
	err = errors.Join(o.held.Close(), o.setAside(events.ChangeSetAside))
	return err == nil, err
}

// acceptChanges has the copy's checksums, write-intent log and checkpoint journal count no more.
func (o *opener) acceptChanges() error {
	o.place.Beside = true
	return errors.Join(o.held.Close(), disk.DropJournal(o.place))
}
