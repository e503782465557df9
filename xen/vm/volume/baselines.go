package volume

import (
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"holdfast/xen/disk"
	"holdfast/xen/vm/vmenv"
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
