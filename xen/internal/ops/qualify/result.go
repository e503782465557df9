package qualify

import (
	"context"
	"errors"
	"fmt"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/internal/core/node"
	"holdfast/xen/internal/observe/doctor"
)

// outcome is that of a complete run, for one host.
type outcome struct {
	Passed bool `json:"passed"`
	Reset  bool `json:"reset,omitempty"` // the run has reset this host
}

// result is a host's document about its last complete run. Later releases only add fields, or raise the format.
type result struct {
	Format int       `json:"format"`
	Time   time.Time `json:"time"`
	outcome
	platform
}

const format = 1

func (s *Service) resultKey() model.DocumentKey {
	return model.DocumentKey{Node: s.node.Self(), Number: node.DocumentQualification}
}

// record stores an outcome. What a run with resets has found on a platform, one without them can neither confirm nor refute.
func (s *Service) record(ctx context.Context, o *outcome) (*none, error) {
	p, err := s.platform()
	if err != nil {
		return nil, err
	}
	return &none{}, s.node.Rewrite(ctx, func() (model.Order, error) {
		last, next := result{}, result{format, time.Now().UTC(), *o, p}
		if s.node.Read(s.resultKey(), &last); last.Format > format {
			return model.Order{}, errors.New("a later release has recorded its last qualification")
		}
		if last.Reset && last.platform == p && o.Passed && !o.Reset {
			if next.Reset = true; !last.Passed {
				next = last
			}
		}
		return s.node.Write(s.resultKey(), next), nil
	})
}

// Last returns this host's last result, or nil.
func (s *Service) Last() (*doctor.Qualification, error) {
	var r result
	if err := s.node.Do(func() { s.node.Read(s.resultKey(), &r) }); err != nil || r.Format != format {
		return nil, err
	}
	now, err := s.platform()
	q := &doctor.Qualification{Time: r.Time, Passed: r.Passed, Reset: r.Reset}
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
