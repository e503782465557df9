package files

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"connectrpc.com/connect"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/pool/backup"
	"holdfast/xen/pool/snapshots"
)

// source identifies a snapshot or a backup, also after its name has passed to another one.
type source struct {
	VM          string `json:"vm"`
	Name        string `json:"name"`
	SnapshotID  string `json:"snapshotId,omitempty"`
	Destination string `json:"destination,omitempty"`
	UnixNano    int64  `json:"unixNano,omitempty"` // the instant of a backup
}

func (s source) String() string {
	if s.SnapshotID != "" {
		return fmt.Sprintf("the snapshot %s of %s", s.Name, s.VM)
	}
	return fmt.Sprintf("the backup %s in %s", s.Name, s.Destination)
}

type host struct {
	id   model.NodeID
	name string
}

// locate returns the source that a request names, and the reachable hosts that have it, in the order in which to ask them.
func (s *Service) locate(ctx context.Context, r *v1.FilesRequest) (found source, hosts []host, err error) {
	switch {
	case r.Vm != "" && r.Snapshot != "" && r.Destination == "" && r.Backup == "":
		found, hosts, err = s.locateSnapshot(r)
	case r.Vm != "" && r.Snapshot == "" && r.Destination != "" && r.Backup != "":
		found, hosts, err = s.locateBackup(ctx, r)
	default:
		err = refuse(connect.CodeInvalidArgument, "name a VM, and either a snapshot, or a destination and a backup")
	}
	// The order is the same on all members, so that they share a host's appliance.
	if i := slices.IndexFunc(hosts, func(h host) bool { return h.name == r.Host }); i > 0 {
		hosts = hosts[i:]
	}
	return found, hosts, err
}

func (s *Service) locateSnapshot(r *v1.FilesRequest) (source, []host, error) {
	n := s.cfg.Node
	var vm model.VMID
	var entry *snapshots.Entry
	var hosts []host
	err := n.Do(func() {
		vm = n.FindVM(r.Vm)
		if entry = snapshots.ReadCatalogue(n, vm).Find(r.Snapshot); entry == nil {
			return
		}
		heard, _ := n.Reach()
		for _, holders := range []model.NodeSet{entry.Intact(), entry.Holders &^ entry.Intact()} {
			for id := range (holders & heard).All() {
				hosts = append(hosts, host{id, n.MemberName(id)})
			}
		}
	})
	switch {
	case err != nil:
		return source{}, nil, connect.NewError(connect.CodeUnavailable, err)
	case vm == 0:
		return source{}, nil, refuse(connect.CodeNotFound, "the pool has no VM %.80q. To list them: holdfast status", r.Vm)
	case entry == nil:
		return source{}, nil, refuse(connect.CodeNotFound, "%s has no snapshot %.80q. To list them: holdfast snapshot list %[1]s", r.Vm, r.Snapshot)
	}
	found := source{VM: r.Vm, Name: entry.Name, SnapshotID: entry.ID}
	if len(hosts) == 0 {
		return source{}, nil, refuse(connect.CodeFailedPrecondition, "no reachable host has %s", found)
	}
	return found, hosts, nil
}

func (s *Service) locateBackup(ctx context.Context, r *v1.FilesRequest) (source, []host, error) {
	pool, err := s.cfg.Node.Snapshot()
	if err != nil {
		return source{}, nil, connect.NewError(connect.CodeUnavailable, err)
	}
	reports, err := s.cfg.Backups.Survey(ctx, backup.Query{Destination: r.Destination, VM: r.Vm, File: r.Backup})
	if err != nil {
		return source{}, nil, connect.NewError(connect.CodeUnavailable, err)
	}
	found := source{VM: r.Vm, Name: r.Backup, Destination: r.Destination}
	var hosts []host
	var obstacles strings.Builder
	for _, report := range reports {
		contents := report.Of(r.Destination)
		if contents.Error != "" {
			fmt.Fprintf(&obstacles, ". On %s: %s", report.Host, contents.Error)
		}
		for _, file := range contents.Files {
			if len(hosts) > 0 && found.UnixNano != file.Time.UnixNano() {
				return source{}, nil, refuse(connect.CodeFailedPrecondition, "%s and %s see different backups as %s in %s. Rename one of them",
					hosts[0].name, report.Host, r.Backup, r.Destination)
			}
			found.UnixNano = file.Time.UnixNano()
			hosts = append(hosts, host{pool.FindMember(report.Host), report.Host})
		}
	}
	if len(hosts) == 0 {
		return source{}, nil, refuse(connect.CodeNotFound, "no host sees a backup %.300q of %.80q in %.80q%s. To list them: holdfast backups",
			r.Backup, r.Vm, r.Destination, obstacles.String())
	}
	return found, hosts, nil
}
