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
	"holdfast/xen/internal/base/staging"
	"holdfast/xen/internal/core/node"
	"holdfast/xen/internal/pool/settings"
)

// The files of a run. Their names begin with a dot, as no VM's does: the folder for disks may be the state folder, or anywhere in it.
const (
	// These are in the state folder, which has the same path on both hosts, and survives a reset.
	kernelFile, ramdiskFile, stateBlocksFile = ".qualify-kernel", ".qualify-ramdisk", ".qualify-state-blocks"
	// This is in the folder for disks.
	disksBlocksFile = ".qualify-blocks"
	// markerPrefix is followed by a probe guest's name. The marker is in the state folder from before the guest is created until nothing
	// is left of it. It proves whose disks they are (R11) if a deletion is interrupted after the pool has forgotten the guest.
	markerPrefix = ".qualify-guest-"
)

// domainPoll is how often the hypervisor is asked whether a domain is gone.
const domainPoll = 250 * time.Millisecond

// mark writes the marker of a guest that is about to be created.
func (s *Service) mark(_ context.Context, p *probe) (*none, error) {
	if _, err := p.config(s.cfg.State); err != nil {
		return nil, err
	}
	s.files.Lock()
	defer s.files.Unlock()
	path := filepath.Join(s.cfg.State, markerPrefix+p.Name)
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		return nil, err
	}
	return &none{}, staging.Sync(path, s.cfg.State)
}

// removeFiles looks at the folder for disks only if the state folder says that it has to, because its storage may hang.
func (s *Service) removeFiles(ctx context.Context) error {
	entries, err := os.ReadDir(s.cfg.State)
	for _, e := range entries {
		var failure error
		switch guest, marker := strings.CutPrefix(e.Name(), markerPrefix); {
		case marker && validName.MatchString(guest):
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

// removeRemains waits until a probe guest that the pool has forgotten has no domain here, and deletes its files and its mute.
func (s *Service) removeRemains(ctx context.Context, guest string) error {
	for s.cfg.Lister != nil {
		domains, err := s.cfg.Lister.Domains()
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(domains, func(name string) bool { return strings.HasPrefix(name, guest) }) {
			break
		}
		if ctx.Err() != nil || !s.node.Sleep(domainPoll) {
			return fmt.Errorf("the domain of %s has not been destroyed yet", guest)
		}
	}
	permit, err := mirror.Gate(&model.Proof{Confirmed: true})
	if err != nil {
		return err
	}
	return errors.Join(s.cfg.Volumes.Purge(permit, guest), settings.SetMute(ctx, s.node, settings.Mute{Name: guest}))
}

// checkMounted returns an error while the file system of the folder for disks is missing.
func (s *Service) checkMounted() error { return s.cfg.Volumes.Place(node.ProbePrefix).CheckMounted() }

func remove(folder, name string) error {
	if err := os.Remove(filepath.Join(folder, name)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
