package qualify

import (
	"context"
	"errors"
	"fmt"
	"time"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/core/node"
	"holdfast/xen/observe/doctor"
)

// outcome is what an EndRequest says about one host.
type outcome struct {
	Result   v1.EndRequest_Result `json:"result"`
	Skipped  uint32               `json:"skipped"`
	Resets   v1.EndRequest_Result `json:"resets"`
	PowerCut bool                 `json:"powerCut"`
}

// results is a host's document. Later releases only add fields, or raise the format.
type results struct {
	Format int `json:"format"`
	doctor.Results
	platform // of Last
}

const format = 1

func (s *Service) resultsKey() model.DocumentKey {
	return model.DocumentKey{Node: s.node.Self(), Number: node.DocumentQualification}
}

// add adds an outcome. A failure of resets stands until they pass, and one of power cuts until those do.
func (r *results) add(o *outcome, p platform, now time.Time) {
	if o.Result != v1.EndRequest_RESULT_UNSPECIFIED {
		if r.platform != p && r.Resets != nil && r.Resets.Passed {
			r.Resets = nil
		}
		r.Last, r.platform = &doctor.Result{Time: now, Passed: o.Result == v1.EndRequest_PASSED, Skipped: o.Skipped}, p
	}
	if o.Resets == v1.EndRequest_RESULT_UNSPECIFIED {
		return
	}
	resets := &doctor.Result{Time: now, Passed: o.Resets == v1.EndRequest_PASSED, PowerCut: o.PowerCut}
	if weaker := r.Resets != nil && r.Resets.PowerCut && !o.PowerCut; !weaker || r.Resets.Passed && !resets.Passed {
		r.Resets = resets
	}
}

func (s *Service) record(ctx context.Context, o *outcome) (*none, error) {
	p, err := s.platform()
	if err != nil {
		return nil, err
	}
	return &none{}, s.node.Rewrite(ctx, func() (model.Command, error) {
		r := results{Format: format}
		if s.node.Read(s.resultsKey(), &r); r.Format > format {
			return model.Command{}, errors.New("a later release has recorded its last qualification")
		}
		r.add(o, p, time.Now().UTC())
		return s.node.Write(s.resultsKey(), r), nil
	})
}

// Last returns what is recorded about this host.
func (s *Service) Last() (q doctor.Qualification, err error) {
	var r results
	if err := s.node.Do(func() { s.node.Read(s.resultsKey(), &r) }); err != nil || r.Format != format {
		return q, err
	}
	q.Results = r.Results
	now, err := s.platform()
	for _, part := range [][3]string{{"Xen", r.Xen, now.Xen}, {"the kernel", r.Kernel, now.Kernel}, {"the CPU", r.CPU, now.CPU}} {
		if part[1] != part[2] {
			q.Changes = append(q.Changes, fmt.Sprintf("%s from %s to %s", part[0], part[1], part[2]))
		}
	}
	if r.Features != now.Features && r.CPU == now.CPU {
		q.Changes = append(q.Changes, "the CPU features that guests get")
	}
	return q, err
}
