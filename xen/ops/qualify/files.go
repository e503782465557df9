package qualify

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"holdfast/engine/mirror"
	"holdfast/engine/model"
	"holdfast/xen/core/node"
	"holdfast/xen/disk/staging"
	"holdfast/xen/pool/settings"
)

// The files of a run. Their names begin with a dot, as no VM's does: the folder for disks may be the state folder, or anywhere in it.
const (
	// These are in the state folder, which has the same path on both hosts, and survives a reset.
	kernelFile, ramdiskFile, stateBlocksFile = ".qualify-kernel", ".qualify-ramdisk", ".qualify-state-blocks"
	// This is in the folder for disks.
	disksBlocksFile = ".qualify-blocks"
	// markerPrefix is followed by a probe guest's name. The marker is in the state folder from before the guest is created until nothing
	// is left of it. It proves whose disks they are (R11) if a deletion is interrupted after the pool has forgotten the guest.
	// Its claims have ended by then, and never covered its domain or its mute.
	// A third host that gets a copy writes its marker within cleanUpInterval.
	markerPrefix = ".qualify-guest-"
)

// The daemon has destroyTime to destroy a domain, and the hypervisor is asked after each domainPoll whether that is gone.
const destroyTime, domainPoll = time.Minute, 250 * time.Millisecond

// mark writes the marker of a guest that is about to be created.
func (s *Service) mark(_ context.Context, p *probe) (*none, error) {
	if _, err := p.config(s.cfg.State); err != nil {
		return nil, err
	}
	s.files.Lock()
	defer s.files.Unlock()
	return &none{}, s.writeMarker(p.Name)
}

func (s *Service) writeMarker(guest string) error {
	path := filepath.Join(s.cfg.State, markerPrefix+guest)
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		return err
	}
	return staging.Sync(path, s.cfg.State)
}

// has reports whether the state folder has a file.
func (s *Service) has(name string) bool {
	_, err := os.Stat(filepath.Join(s.cfg.State, name))
	return err == nil
}

// removeFiles looks at the folder for disks only if the state folder says that it has to, because its storage may hang.
func (s *Service) removeFiles(ctx context.Context) error {
	entries, err := os.ReadDir(s.cfg.State)
	for _, e := range entries {
		var failure error
		switch guest, marker := strings.CutPrefix(e.Name(), markerPrefix); {
		case marker && node.ProbeName.MatchString(guest):
			var inPool bool
			if s.node.Do(func() { inPool = s.node.FindVM(guest) != 0 }) != nil || inPool {
				continue
			}
			failure = s.removeRemains(ctx, guest)
		case e.Name() == stateBlocksFile && s.cfg.Disks != "":
			failure = errors.Join(s.checkMounted(), remove(s.cfg.Disks, disksBlocksFile))
		case !slices.Contains([]string{kernelFile, ramdiskFile, stateBlocksFile}, e.Name()):
			continue
		}
		if failure == nil {
			failure = remove(s.cfg.State, e.Name())
		}
		err = errors.Join(err, failure)
	}
	return err
}

// removeDomain gives the daemon time to destroy a guest's domain, and then does that itself: a daemon that has restarted leaves that
// of an unknown VM alone.
func (s *Service) removeDomain(ctx context.Context, guest string) error {
	for began := time.Now(); ; {
		switch domain, err := s.cfg.Hypervisor.Find(guest); {
		case err != nil || domain == nil:
			return err
		case time.Since(began) > destroyTime:
			return domain.Destroy(ctx)
		case ctx.Err() != nil || !s.node.Sleep(domainPoll):
			return fmt.Errorf("the domain of %s has not been destroyed yet", guest)
		}
	}
}

// removeRemains removes the domain, the files and the mute of a probe guest that the pool has forgotten.
func (s *Service) removeRemains(ctx context.Context, guest string) error {
	if err := s.removeDomain(ctx, guest); err != nil {
		return err
	}
	permit, err := mirror.Gate(&model.Proof{Confirmed: true})
	if err != nil {
		return err
	}
	return errors.Join(s.cfg.Volumes.Purge(ctx, permit, guest), settings.SetMute(ctx, s.node, settings.Mute{Name: guest}))
}

// checkMounted returns an error while the file system of the folder for disks is missing.
func (s *Service) checkMounted() error { return s.cfg.Volumes.Place(node.ProbePrefix).CheckMounted() }

func remove(folder, name string) error {
	if err := os.Remove(filepath.Join(folder, name)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
