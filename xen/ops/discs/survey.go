package discs

import (
	"context"
	"errors"
	"slices"
	"sync"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/pool/cluster"
)

// Both methods take a list of images, and return a report. The second one fails if they do not all fit.
const (
	methodReport = "discs.report"
	methodRoom   = "discs.room"
)

var errUnreachable = errors.New("it is unreachable")

// report says what a host has of each image, by ID. It is nil on a host that keeps no images.
type report map[string]copyState

type copyState struct {
	Bytes    int64  `json:"bytes"`
	Verified bool   `json:"verified,omitempty"`
	Error    string `json:"error,omitempty"`
}

type hostReport struct {
	id     model.NodeID
	name   string
	copies report
	err    error
}

// excused reports whether the host takes no images at present, so that nothing should wait for it.
func (h hostReport) excused() bool {
	return errors.Is(h.err, errUnreachable) || errors.Is(h.err, errNoFolder)
}

// survey calls a method on all hosts.
func (l *Library) survey(ctx context.Context, method string, images []image) ([]hostReport, error) {
	s, err := l.node.Snapshot()
	if err != nil {
		return nil, err
	}
	heard, _ := s.Reach()
	ids := slices.Collect(s.Members().Hosts.All())
	hosts := make([]hostReport, len(ids))
	var calls sync.WaitGroup
	for n, id := range ids {
		h := &hosts[n]
		if h.id, h.name = id, s.MemberName(id); !heard.Has(id) {
			h.err = errUnreachable
			continue
		}
		calls.Go(func() {
			switch r, err := cluster.Ask[[]image, report](ctx, l.cfg.Cluster, id, method, &images, 0); {
			case err != nil:
				h.err = err
			case *r == nil:
				h.err = errNoFolder
			default:
				h.copies = *r
			}
		})
	}
	calls.Wait()
	return hosts, nil
}

func (l *Library) answerReport(_ context.Context, _ model.NodeID, images *[]image) (*report, error) {
	if l.store.copies == "" {
		return nil, nil
	}
	r := report{}
	for _, i := range *images {
		if err := i.checkPath(); err != nil {
			return nil, err
		}
		var c copyState
		c.Bytes, c.Verified = l.store.progress(i)
		if why, failed := l.failures.Load(i.ID); failed && (!c.Verified || i.uploading()) {
			c.Error = why.(string)
		}
		r[i.ID] = c
	}
	return &r, nil
}

func (l *Library) answerRoom(ctx context.Context, from model.NodeID, images *[]image) (*report, error) {
	r, err := l.answerReport(ctx, from, images)
	if r == nil {
		return nil, err
	}
	return r, l.store.checkRoom(*images...)
}

// describe returns an image as the API has it, without its VMs.
func describe(i image, hosts []hostReport) *v1.Disc {
	d := &v1.Disc{Id: i.ID, Name: i.Name, Path: i.path(), Bytes: uint64(i.Bytes), Sha256: i.SHA256}
	var pending []int64 // how much each host has that is still getting it
	held := false
	for _, h := range hosts {
		if i.uploading() && h.id != i.Receiver {
			continue
		}
		c := h.copies[i.ID]
		if h.excused() {
			c.Error = h.err.Error()
		}
		d.Copies = append(d.Copies, &v1.Disc_Copy{Host: h.name, Bytes: uint64(c.Bytes), Verified: c.Verified, Error: c.Error})
		if c.Verified && !i.uploading() {
			held = true
		} else if c.Error == "" {
			pending = append(pending, c.Bytes)
		}
	}
	switch {
	case len(pending) > 0:
		d.State, d.Percent = v1.Disc_COPYING, uint32(100*slices.Min(pending)/i.Bytes)
		if i.uploading() {
			d.State = v1.Disc_UPLOADING
		}
	case held:
		d.State, d.Percent = v1.Disc_READY, 100
	default:
		d.State = v1.Disc_UNAVAILABLE
	}
	return d
}
