package watch

import (
	"context"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/core/node"
	"holdfast/xen/pool/cluster"
)

const (
	methodReport = "watch.report"
	// reportTimeout is how long a member may take to report.
	reportTimeout = 2 * time.Second
	// maxReportAge is how long a report is shown. A member that is heard may still fail to report.
	maxReportAge = 3 * time.Second
)

// report is what only one member knows.
type report struct {
	Links  map[model.NodeID]linkStates `json:"links,omitempty"`
	Guests guestList                   `json:"guests,omitzero"`
}

// askReport returns the report of a member, which may be this one.
func (s *Service) askReport(ctx context.Context, id model.NodeID) (report, error) {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	r, err := cluster.Ask[struct{}, report](ctx, s.cfg.Cluster, id, methodReport, &struct{}{}, reportTimeout)
	if err != nil {
		return report{}, err
	}
	return *r, nil
}

func (s *Service) answerReport(ctx context.Context, _ model.NodeID, _ *struct{}) (*report, error) {
	r := &report{Guests: s.scanner.guests(ctx)}
	if err := s.node.Inspect(func(n *node.Snapshot) { r.Links = ownLinks(n) }); err != nil {
		return nil, err
	}
	return r, nil
}
