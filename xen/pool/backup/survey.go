package backup

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"path/filepath"
	"slices"
	"sync"

	"holdfast/engine/model"
	"holdfast/xen/pool/cluster"
)

const methodSurvey = "backup.survey"

// Query selects what a survey reports. An empty field selects everything.
type Query struct {
	Hosts       model.NodeSet `json:"-"`
	Destination string        `json:"destination,omitempty"`
	VM          string        `json:"vm,omitempty"`
	File        string        `json:"file,omitempty"`
	// Defined replaces the pool's document, so that a definition can be tried before it is stored.
	Defined PoolWide `json:"defined"`
}

// Report is what a host says of its destinations.
type Report struct {
	Host         string     `json:"-"`
	Err          error      `json:"-"` // why it could not be asked
	Roots        []string   `json:"roots"`
	Destinations []Contents `json:"destinations"`
}

// Contents is one destination as a host sees it.
type Contents struct {
	Name   string `json:"name"`
	Folder string `json:"folder,omitempty"`
	Own    bool   `json:"own,omitempty"` // the host's configuration file defines it
	Files  []File `json:"files,omitempty"`
	Error  string `json:"error,omitempty"` // why no backup can be stored there
	// Creatable says that the folder is missing, and that CreateFolder could create it.
	Creatable bool `json:"creatable,omitempty"`
}

// Of returns a destination, which has an Error if the host lacks it or did not answer.
func (r Report) Of(name string) Contents {
	if r.Err != nil {
		return Contents{Error: r.Err.Error()}
	}
	if i := slices.IndexFunc(r.Destinations, func(c Contents) bool { return c.Name == name }); i >= 0 {
		return r.Destinations[i]
	}
	return Contents{Error: errUndefined.Error()}
}

// Allows reports whether a clean path is within one of the host's roots.
func (r Report) Allows(path string) bool {
	return slices.ContainsFunc(r.Roots, func(root string) bool { return path == filepath.Clean(root) || isBelow(path, filepath.Clean(root)) })
}

// Survey asks hosts about their destinations. The error is node.ErrStopping.
func (r *Registry) Survey(ctx context.Context, q Query) ([]Report, error) {
	s, err := r.node.Snapshot()
	if err != nil {
		return nil, err
	}
	if q.Defined.Folders == nil {
		q.Defined = ReadPoolWide(s)
	}
	heard, _ := s.Reach()
	hosts := slices.Collect(cmp.Or(q.Hosts, s.Members().Hosts).All())
	reports := make([]Report, len(hosts))
	var calls sync.WaitGroup
	for i, host := range hosts {
		report := &reports[i]
		report.Host = s.MemberName(host)
		if !heard.Has(host) {
			report.Err = errors.New("it is unreachable")
			continue
		}
		calls.Go(func() {
			var answer *Report
			if answer, report.Err = cluster.Ask[Query, Report](ctx, r.cluster, host, methodSurvey, &q, 0); report.Err == nil {
				report.Roots, report.Destinations = answer.Roots, answer.Destinations
			}
		})
	}
	calls.Wait()
	return reports, nil
}

func (r *Registry) answerSurvey(ctx context.Context, _ model.NodeID, q *Query) (*Report, error) {
	s, err := r.node.Snapshot()
	if err != nil {
		return nil, err
	}
	host, mounts := s.SelfName(), knownMounts(s, s.VMs())
	names := slices.DeleteFunc(r.names(q.Defined), func(name string) bool { return !selects(q.Destination, name) })
	report := &Report{Roots: r.roots, Destinations: make([]Contents, len(names))}
	var scans sync.WaitGroup
	for i, name := range names {
		scans.Go(func() { report.Destinations[i] = r.contents(ctx, name, q, host, mounts) })
	}
	scans.Wait()
	return report, nil
}

func (r *Registry) contents(ctx context.Context, name string, q *Query, host string, mounts []Mount) Contents {
	d, err := r.resolve(name, q.Defined)
	c := Contents{Name: name, Folder: d.Folder, Own: err == nil && d.root == ""}
	var files map[string]File
	if d.place() != "" {
		files, err = r.scan(ctx, d, host, mounts)
	}
	if err != nil {
		c.Error, c.Creatable = err.Error(), errors.As(err, new(missingFolderError))
	}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if selects(q.VM, files[name].VM) && selects(q.File, name) {
			c.Files = append(c.Files, files[name])
		}
	}
	return c
}

func selects(filter, value string) bool { return filter == "" || filter == value }
