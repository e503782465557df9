// Package destinations is the API's service Destinations. It merges what the hosts see into one list of backups, and has no state.
package destinations

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/core/node"
	"holdfast/xen/disk/repository"
	"holdfast/xen/ops/machines"
	"holdfast/xen/pool/backup"
)

// Service may be called from any goroutine but the loop.
type Service struct {
	node     *node.Node
	registry *backup.Registry
}

// New returns a Service.
func New(n *node.Node, registry *backup.Registry) *Service { return &Service{n, registry} }

// List returns the destinations, and the backups in those that are folders or buckets.
func (s *Service) List(ctx context.Context, asked *connect.Request[v1.ListDestinationsRequest]) (*connect.Response[v1.ListDestinationsResponse], error) {
	return api.Answer(s.list(ctx, asked.Msg.Vm))
}

// NewKey returns a recovery key for the caller to save.
func (*Service) NewKey(context.Context, *connect.Request[v1.NewKeyRequest]) (*connect.Response[v1.NewKeyResponse], error) {
	return connect.NewResponse(&v1.NewKeyResponse{File: repository.NewKey().File()}), nil
}

func (s *Service) list(ctx context.Context, vm string) (*v1.ListDestinationsResponse, error) {
	pool, err := s.node.Snapshot()
	if err != nil {
		return nil, err
	}
	defined := backup.ReadPoolWide(pool)
	reports, err := s.registry.Survey(ctx, backup.Query{VM: vm, Defined: defined})
	if err != nil {
		return nil, err
	}
	var roots []string
	folders := map[string]string{}
	for _, name := range defined.Names() {
		folders[name] = defined.Folders[name]
	}
	for _, report := range reports {
		roots = append(roots, report.Roots...)
		for _, c := range report.Destinations {
			folders[c.Name] = cmp.Or(folders[c.Name], c.Folder)
		}
	}
	slices.Sort(roots)
	list := &v1.ListDestinationsResponse{AllowedFolders: slices.Compact(roots)}
	for _, key := range backup.ReadKeys(pool) {
		list.Keys = append(list.Keys, key.Fingerprint())
	}
	for _, name := range slices.Sorted(maps.Keys(folders)) {
		d := Merge(name, reports)
		d.Folder, d.PoolWide = folders[name], defined.Place(name) != ""
		if incremental, is := defined.Incremental[name]; is {
			d.Incremental, d.Bucket, d.LockDays = true, incremental.Bucket, incremental.LockDays
		}
		d.Share = machines.ReadShares(pool)[name].Address
		list.Destinations = append(list.Destinations, d)
	}
	return list, nil
}

// Merge returns the backups and errors of a destination. Hosts that do not share its folder may have different backups of one name.
func Merge(name string, reports []backup.Report) *v1.Destination {
	d := &v1.Destination{Name: name, Errors: map[string]string{}}
	seen := map[backup.File]*v1.StoredBackup{}
	for _, report := range reports {
		c := report.Of(name)
		if c.Error != "" {
			d.Errors[report.Host] = c.Error
		}
		for _, f := range c.Files {
			f.Time = f.Time.UTC() // makes it comparable
			if seen[f] == nil {
				seen[f] = &v1.StoredBackup{Name: f.Name, Vm: f.VM, Time: timestamppb.New(f.Time), Bytes: uint64(f.Bytes), Incremental: f.Incremental}
				d.Backups = append(d.Backups, seen[f])
			}
			seen[f].Hosts = append(seen[f].Hosts, report.Host)
		}
	}
	d.Unavailable = len(d.Errors) == len(reports)
	slices.SortStableFunc(d.Backups, func(a, b *v1.StoredBackup) int { return b.Time.AsTime().Compare(a.Time.AsTime()) })
	return d
}
