package support

import (
	"bytes"
	"context"
	"path"
	"slices"
	"sync"
	"time"

	"connectrpc.com/connect"

	"holdfast/xen/api"
	"holdfast/xen/api/bundle"
	v1 "holdfast/xen/api/holdfast/v1"
)

// archiveTimeout ends the collection before a member ends a browser's call, so that a slow member costs only its own files.
const archiveTimeout = 45 * time.Second

// Collect implements the service Bundles.
func (c *Collector) Collect(ctx context.Context, _ *connect.Request[v1.SupportBundleRequest]) (*connect.Response[v1.SupportBundleResponse], error) {
	ctx, cancel := context.WithTimeout(ctx, archiveTimeout)
	defer cancel()
	n, err := c.node.Snapshot()
	if err != nil {
		return api.Answer(&v1.SupportBundleResponse{}, err)
	}
	ids := slices.Collect(n.Members().All().All())
	parts := make([][]*v1.SupportFile, 1+len(ids))
	var wait sync.WaitGroup
	wait.Go(func() { parts[0] = []*v1.SupportFile{c.findings(ctx)} })
	for i, id := range ids {
		wait.Go(func() { parts[1+i] = c.folderOf(ctx, n.MemberName(id)) })
	}
	wait.Wait()

	var archive bytes.Buffer
	err = bundle.Write(&archive, time.Now(), slices.Concat(parts...))
	return api.Answer(&v1.SupportBundleResponse{Archive: archive.Bytes()}, err)
}

// folderOf returns a member's files with their names in the bundle, or one entry that says why they are missing.
func (c *Collector) folderOf(ctx context.Context, member string) []*v1.SupportFile {
	folder := bundle.Folder(member)
	files, err := c.filesOf(ctx, member)
	if err != nil {
		return []*v1.SupportFile{{Name: folder + "/", Error: err.Error()}}
	}
	for _, f := range files {
		f.Name = path.Join(folder, f.Name)
	}
	return files
}

func (c *Collector) findings(ctx context.Context) *v1.SupportFile {
	f := &v1.SupportFile{Name: "doctor.json", Description: "the findings of holdfast doctor, on all members"}
	report, err := c.cfg.Doctor(ctx)
	if err == nil {
		f.Content, err = api.JSON(report)
	}
	if err != nil {
		f.Error = err.Error()
	}
	return f
}
