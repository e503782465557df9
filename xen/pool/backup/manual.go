package backup

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/pool/policyfile"
)

// manualPrefix begins the ID of the backups that operators ask for. They are a series of their own, which is never pruned, so they
// neither count among those that a schedule keeps nor change when the next one is due.
const manualPrefix = "manual-"

func manualSeries(pool, vm, to string) series {
	sum := sha256.Sum256([]byte(pool + "/" + vm))
	keepAll := policyfile.Schedule{To: to, Every: 24 * time.Hour, Keep: math.MaxInt16} // for a command that prunes by itself
	return series{Schedule: keepAll, pool: pool, vm: vm, id: fmt.Sprintf("%s%x", manualPrefix, sum[:4])}
}

func (s series) isManual() bool { return strings.HasPrefix(s.id, manualPrefix) }

// Busy reports whether this host is storing a backup in a destination.
func (s *Scheduler) Busy(destination string) bool { return s.busy[destination] }

// StoreNow backs up a VM of this host, with the same evidence as a schedule. file is empty for a command. It is not for the loop.
func (s *Scheduler) StoreNow(ctx context.Context, vm, to string, progress func(percent uint32)) (_ Stored, file string, _ error) {
	n := s.node
	j := &job{series: manualSeries(s.cfg.Pool, vm, to), ctx: ctx, progress: progress}
	var busy bool
	if err := n.Do(func() {
		j.number, j.host, j.mounts = n.FindVM(vm), n.SelfName(), knownMounts(n, n.VMs())
		busy, s.busy[to] = s.busy[to], true
	}); err != nil {
		return Stored{}, "", err
	}
	if busy {
		return Stored{}, "", errors.New("another backup has just begun there")
	}
	stored, err := callDestination(j, func() (result, error) {
		defer n.Post(func() { delete(s.busy, to) })
		return s.store(j)
	})
	s.cfg.Metrics.Backup(vm, err == nil, stored.instant)
	if err == nil {
		s.beginChecks(j, stored)
	}
	if err == nil && stored.mount != (Mount{}) && !slices.Contains(j.mounts, stored.mount) {
		s.recordMount(j, stored.mount)
	}
	return Stored{Time: stored.instant, Bytes: stored.bytes, To: to, Host: j.host, Verified: stored.verified, Lost: stored.lost}, stored.file, err
}

// recordMount tries to remember where a folder is mounted. If the pool cannot decide, the next backup does that.
func (s *Scheduler) recordMount(j *job, m Mount) {
	ctx, cancel := context.WithTimeout(j.ctx, model.CommandPatience)
	defer cancel()
	_ = s.node.Rewrite(ctx, func() (model.Command, error) {
		if s.node.FindVM(j.vm) != j.number {
			return model.Command{}, errGone
		}
		r := Read(s.node, j.number)
		r.rememberMount(m)
		return s.node.Write(recordKey(j.number), r), nil
	})
}
