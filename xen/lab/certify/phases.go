package certify

import (
	"context"
	"fmt"
	"io"
	"math"
	"time"

	"holdfast/faults"
	"holdfast/xen/lab/agent"
)

// Phases are the parts of the time from the loss of a host's power to the next answer that a client got, in nanoseconds.
type Phases struct {
	DetectNS   int64 `json:"detect_ns"`   // until the driver noticed that the host is silent
	DecideNS   int64 `json:"decide_ns"`   // until it was decided that the guest goes on here; 0: nobody decides, or tells
	ActivateNS int64 `json:"activate_ns"` // until the guest ran; 0: nobody tells
	AnswerNS   int64 `json:"answer_ns"`   // until a client got an answer
}

// AfterNoticed returns how long it took from the moment at which the loss was noticed.
func (p *Phases) AfterNoticed() int64 { return p.DecideNS + p.ActivateNS + p.AnswerNS }

// Takeover is when a host took a guest over. What is not known is zero.
type Takeover struct{ Noticed, Decided, Runs time.Time }

// chronicler is a driver that tells when it took a guest over.
type chronicler interface {
	// Takeover returns the last one on a host, by that host's clock.
	Takeover(ctx context.Context, p *Pool, host string) (Takeover, error)
}

// takeover asks the host that runs the guest at the end when it took it over, if the first fault was a loss of power.
func (r *run) takeover(ctx context.Context) {
	c, tells := r.driver.(chronicler)
	if !tells || !r.lostPower || len(r.ends) != 1 || r.opt.inherits != nil { // drivers tell of a pool's first one
		return
	}
	host := r.ends[0]
	t, err := c.Takeover(ctx, r.pool, host)
	var ahead time.Duration
	if err == nil {
		ahead, err = r.clockOf(ctx, host)
	}
	if err != nil {
		r.note("%s does not tell when it took the guest over: %v", r.name(host), err)
		return
	}
	for _, at := range []*time.Time{&t.Noticed, &t.Decided, &t.Runs} {
		if !at.IsZero() {
			*at = at.Add(-ahead)
		}
	}
	r.took = t
}

// tellTime is shell text that tells the time for each line that it gets, and timeRounds how often it is asked.
const (
	tellTime   = "while read; do echo $EPOCHREALTIME; done"
	timeRounds = 10
)

// clockOf returns by how much the clock of a host is ahead of this computer's.
func (r *run) clockOf(ctx context.Context, host string) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, listLimit)
	defer cancel()
	in, ask := io.Pipe()
	answers, out := io.Pipe()
	defer ask.Close()
	defer answers.Close()
	r.wait.Go(func() {
		_, err := r.pool.Lab.Host(ctx, host).Exec(ctx, agent.Command{Args: []string{"sh", "-c", tellTime}, In: in, Out: out, Err: io.Discard})
		in.CloseWithError(err)
		out.CloseWithError(err)
	})
	return clockAhead(ask, answers)
}

// clockAhead asks a clock several times, and believes the quickest answer. The first one waits for the start of a shell, which is as long as a decision.
func clockAhead(ask io.Writer, answers io.Reader) (ahead time.Duration, err error) {
	quickest := time.Duration(math.MaxInt64)
	for range timeRounds {
		var seconds float64
		asked := time.Now()
		if _, err = fmt.Fprintln(ask); err == nil {
			_, err = fmt.Fscanln(answers, &seconds)
		}
		if err != nil {
			return 0, fmt.Errorf("read its clock: %w", err)
		}
		if took := time.Since(asked); took < quickest {
			quickest, ahead = took, time.UnixMicro(int64(seconds*1e6)).Sub(asked.Add(took/2))
		}
	}
	return ahead, nil
}

// phases parts the time from the first fault to the first answer after it; nil if it is not known when the loss was noticed.
func phases(fault time.Time, t Takeover, recovery time.Duration) *Phases {
	answer := fault.Add(recovery)
	if recovery <= 0 || t.Noticed.Before(fault) || t.Noticed.After(answer) {
		return nil
	}
	p, last := &Phases{DetectNS: int64(t.Noticed.Sub(fault))}, t.Noticed
	for _, next := range []struct {
		at   time.Time
		into *int64
	}{{t.Decided, &p.DecideNS}, {t.Runs, &p.ActivateNS}} {
		if next.at.After(last) && next.at.Before(answer) {
			*next.into, last = int64(next.at.Sub(last)), next.at
		}
	}
	p.AnswerNS = int64(answer.Sub(last))
	return p
}

// isPowerLoss reports whether a fault ends a host at once.
func isPowerLoss(f *faults.Fault) bool { return f.Kind == faults.PowerOff || f.Kind == faults.Reboot }
