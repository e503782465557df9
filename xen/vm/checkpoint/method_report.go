package checkpoint

import (
	"cmp"
	"strconv"
	"sync"
	"time"

	"holdfast/xen/core/events"
	"holdfast/xen/hypervisor"
)

// Any single checkpoint may fall back to the cooperative method, say for a disk request that stalls. So a change of the method counts
// only once it has lasted for settleTime and for settleCheckpoints; an idle guest has few of those.
const (
	settleTime        = 10 * time.Second
	settleCheckpoints = 3
)

// usedMethod is how a guest is stopped, and why.
type usedMethod struct {
	method   hypervisor.Method
	obstacle obstacle
	reason   string // the hypervisor's, for the newest cooperative checkpoint
	lasting  bool   // it is not expected to change by itself
}

// methodRecord turns the methods of single checkpoints into the one that operators are told. It is safe for concurrent use, and the zero
// value is empty.
type methodRecord struct {
	mu      sync.Mutex
	settled usedMethod
	proven  bool // a checkpoint has been transparent since the obstacle last changed

	// The newest checkpoints that all had the same method.
	runMethod hypervisor.Method
	runLength int
	runBegan  time.Time

	noReuse sync.Once // logs why the state of the device model cannot be reused
}

// add records a checkpoint, and reports whether it was a cooperative one among transparent ones.
func (r *methodRecord) add(o obstacle, method hypervisor.Method, reason string, verifying bool) (fallback bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.settled.method == "" || o != r.settled.obstacle {
		r.settled, r.proven, r.runMethod = usedMethod{method: method, obstacle: o}, false, ""
	}
	if method != r.runMethod {
		r.runMethod, r.runLength, r.runBegan = method, 0, time.Now()
	}
	r.runLength++
	lasted := r.runLength >= settleCheckpoints && time.Since(r.runBegan) >= settleTime
	transparent := method == hypervisor.Transparent
	if o != noObstacle || lasted && !verifying || transparent && !r.proven {
		r.settled.method, r.settled.lasting = method, true
	}
	if r.proven = r.proven || transparent; !transparent {
		r.settled.reason = reason
	}
	return !transparent && r.settled.method == hypervisor.Transparent
}

func (r *methodRecord) get() usedMethod {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.settled
}

func (r *methodRecord) reset() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.settled = usedMethod{}
}

// recordMethod follows a Stop that has succeeded. o is what chooseMethod returned before it.
func (c *copier) recordMethod(o obstacle) {
	method, reason, verifying := hypervisor.Cooperative, "", false
	if guest := c.memory.Transparent; guest != nil {
		method, reason = guest.Method()
		verifying = guest.Verifying()
	}
	if c.methods.add(o, method, reason, verifying) {
		c.cost.addFallback()
	}
	c.Env.Metrics.CheckpointMethod(c.Env.Name, method == hypervisor.Transparent)
	if counter := c.memory.Attempts; counter != nil {
		c.Env.Metrics.CheckpointAttempts(c.Env.Name, counter.Attempts())
	}
}

// recordReuse follows a Take, and reports whether that has left the guest's device model running.
func (c *copier) recordReuse() bool {
	if c.memory.Reuser == nil {
		return false
	}
	reused, unavailable := c.memory.Reuser.ReusedDevices()
	c.Env.Metrics.CheckpointWithoutQEMU(c.Env.Name, reused)
	if unavailable != nil {
		c.methods.noReuse.Do(func() {
			c.Env.Node.Log().Warn("every checkpoint has to stop QEMU", "vm", c.Env.Name, "error", unavailable)
		})
	}
	return reused
}

// whyCooperative returns a clause that says why the newest cooperative checkpoint was not transparent.
func (s *Source) whyCooperative(used usedMethod) string {
	switch secondary := s.cfg.Env.Node.MemberName(s.partner.id); used.obstacle {
	case byHypervisor:
		return "the hypervisor has no other method"
	case byChoice:
		return "its setting checkpoint-method is cooperative"
	case byTwin:
		return "its twin on " + secondary + " cannot resume from transparent checkpoints"
	}
	return cmp.Or(used.reason, "the guest could not be stopped from outside")
}

// fillMethod completes a Status that has the figures of the last minute.
func (s *Source) fillMethod(status *Status) {
	used := s.copier.methods.get()
	if status.Method = used.method; used.method != hypervisor.Transparent {
		status.Fallbacks = 0
	}
	if used.method == hypervisor.Cooperative || status.Fallbacks > 0 {
		status.MethodReason = s.whyCooperative(used)
	}
}

// methodEvents is what the events have said about the method. They begin with the assumption that it is transparent.
type methodEvents struct {
	cooperative bool
	obstacle    obstacle
	repeats     events.Repeats
}

// reportMethod tells operators of a lasting change of the method. If the guest keeps changing between the two, the event waits until it
// may be repeated, and so does that of the way back.
func (s *Source) reportMethod() {
	used, told, env := s.copier.methods.get(), &s.report.method, s.cfg.Env
	switch cooperative := used.method == hypervisor.Cooperative; {
	case !used.lasting || used.obstacle == byHypervisor:
	case !cooperative && told.cooperative:
		told.cooperative = false
		env.Say(events.Transparent)
	case cooperative && (!told.cooperative || told.obstacle != used.obstacle) && told.repeats.Due(strconv.Itoa(int(used.obstacle))):
		told.cooperative, told.obstacle = true, used.obstacle
		kind := events.Cooperative
		if used.obstacle == byChoice {
			kind = events.CooperativeByChoice
		}
		env.Say(kind, s.whyCooperative(used))
	}
}
