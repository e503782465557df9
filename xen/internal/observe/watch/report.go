package watch

import (
	"context"
	"errors"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/internal/core/node"
	"holdfast/xen/internal/pool/cluster"
)

const (
	methodReport = "watch.report"
	// reportTimeout is how long a member may take to report.
	reportTimeout = 2 * time.Second
	// maxReportAge is how long a report is shown. A member that is heard may still fail to report.
	maxReportAge = 3 * time.Second
)

// reportRequest is the argument of methodReport.
type reportRequest struct {
	Progress bool `json:"progress,omitempty"` // only an earlier release asks for it here
}

// report is what only one member knows.
type report struct {
	Links    map[model.NodeID]linkStates `json:"links,omitempty"`
	Progress []cluster.Progress          `json:"progress,omitempty"`
	Guests   guestList                   `json:"guests,omitzero"`

	earlierRelease bool // it has none of these
}

// askReport returns the report of a member, which may be this one.
func (s *Service) askReport(ctx context.Context, id model.NodeID) (report, error) {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	r, err := cluster.Ask[reportRequest, report](ctx, s.cfg.Cluster, id, methodReport, &reportRequest{}, reportTimeout)
	switch {
	case err == nil:
		return *r, nil
	case errors.Is(err, cluster.ErrUnsupported):
		return report{earlierRelease: true}, nil
	}
	return report{}, err
}

func (s *Service) answerReport(ctx context.Context, _ model.NodeID, q *reportRequest) (*report, error) {
	r := &report{Guests: s.scanner.guests(ctx)}
	if err := s.node.Inspect(func(n *node.Snapshot) {
		if r.Links = ownLinks(n); q.Progress {
			r.Progress = s.cfg.Status.Progress()
		}
	}); err != nil {
		return nil, err
	}
	return r, nil
}
