package memory

import (
	"context"
	"errors"
	"fmt"
	"time"

	"holdfast/xen/hypervisor"
	"holdfast/xen/hypervisor/state"
)

// Transparency is what a host does about transparent checkpoints. With the zero value it has only cooperative ones.
type Transparency struct {
	// Offered says that its new sources and twins have them.
	Offered bool
	// VerifyTime is how long the verification of a guest takes.
	VerifyTime time.Duration
	// Obstacle, if set, is the reason why its guests cannot be stopped transparently for now.
	Obstacle string
	// TwinsFail says that its twins accept such checkpoints, and then fail on them.
	TwinsFail bool
	// RestoresFail says that they fail only when they are to resume from one.
	RestoresFail bool
}

// SetTransparency replaces that.
func (h *Host) SetTransparency(t Transparency) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.transparency = t
}

// Transparency returns what was set.
func (h *Host) Transparency() Transparency {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.transparency
}

// Suspensions returns how often the guest has suspended itself on this host.
func (d *Domain) Suspensions() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.suspensions
}

// ResumedFrom returns the method of the checkpoint from which the guest has resumed on this host; empty: it has booted.
func (d *Domain) ResumedFrom() hypervisor.Method {
	method, _ := d.resumedFrom.Load().(hypervisor.Method)
	return method
}

// transparentSource belongs to one goroutine, but for what source has.
type transparentSource struct {
	source
	allowed    bool
	verifiedAt time.Time // zero: the verification has not begun
	method     hypervisor.Method
	reason     string
}

var _ hypervisor.TransparentSource = (*transparentSource)(nil)

func (s *transparentSource) AllowTransparent(allow bool) {
	if s.allowed = allow; allow && s.verifiedAt.IsZero() {
		s.verifiedAt = time.Now().Add(s.d.host.Transparency().VerifyTime)
	}
}

func (s *transparentSource) Verifying() bool { return time.Now().Before(s.verifiedAt) }

func (s *transparentSource) Method() (hypervisor.Method, string) { return s.method, s.reason }

func (s *transparentSource) Stop(ctx context.Context) error {
	s.method, s.reason = hypervisor.Cooperative, ""
	switch obstacle := s.d.host.Transparency().Obstacle; {
	case !s.allowed:
	case s.Verifying():
		s.reason = "its kernel is being verified"
	case obstacle != "":
		s.reason = obstacle
	default:
		s.method = hypervisor.Transparent
		return s.d.stopFromOutside()
	}
	return s.source.Stop(ctx)
}

func (d *Domain) stopFromOutside() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.gone || !d.on {
		return hypervisor.ErrGone
	}
	d.stands = true
	return nil
}

func (s *transparentSource) Take(pages *state.Pages) (state.Machine, error) {
	return s.TakeWithin(pages, func([]state.Frame) error { return nil })
}

// TakeWithin marks the devices too, so that a twin notices if the transparent state was lost on the way.
func (s *transparentSource) TakeWithin(pages *state.Pages, admit func([]state.Frame) error) (state.Machine, error) {
	machine, err := s.source.TakeWithin(pages, admit)
	if err == nil && s.method == hypervisor.Transparent {
		machine.Devices, machine.Transparent = []byte(hypervisor.Transparent), []byte(s.d.name)
	}
	return machine, err
}

func (t twin) ResumesTransparent() bool { return t.d.host.Transparency().Offered }

func (t twin) checkTransparent(machine *state.Machine) error {
	if len(machine.Transparent) > 0 && t.d.host.Transparency().TwinsFail {
		return fmt.Errorf("%w: %w", hypervisor.ErrNotTransparent, ErrTold)
	}
	return nil
}

func (t twin) loadTransparent(machine *state.Machine) error {
	method := hypervisor.Cooperative
	if hypervisor.Method(machine.Devices) == hypervisor.Transparent {
		if method = hypervisor.Transparent; string(machine.Transparent) != t.d.name || !t.ResumesTransparent() {
			return errors.New("the guest did not suspend itself, and its transparent state is missing or of no use here")
		}
		if t.d.host.Transparency().RestoresFail {
			return fmt.Errorf("%w: %w", hypervisor.ErrNotTransparent, ErrTold)
		}
	}
	t.d.resumedFrom.Store(method)
	return nil
}
