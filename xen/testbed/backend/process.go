package backend

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"time"

	"holdfast/engine"
	"holdfast/engine/dr"
	"holdfast/engine/model"
	"holdfast/faults"
	"holdfast/scenarios"
	"holdfast/xen/api"
	"holdfast/xen/daemon"
	"holdfast/xen/testbed/launch"
	"holdfast/xen/testbed/machine"
	"holdfast/xen/testbed/memnet"
)

var errKilled = errors.New("killed by the script")

// process is one incarnation of a member's daemon. Goroutines cannot be killed or stopped, so that is done to all that they
// touch: the network, the machine's devices, and the engine's loop.
type process struct {
	member *member
	ctx    context.Context
	cancel context.CancelCauseFunc
	system *machine.Process
	stack  *memnet.Stack

	// These belong to the pool's goroutine.
	daemon  *daemon.Daemon // nil until it takes orders
	stopped bool

	controls
}

// controls are shared with the daemon's goroutines.
type controls struct {
	mu      sync.Mutex
	resumed chan struct{} // not nil while the process is paused
	crashIn int           // the daemon is killed in place of that effect from now on; 0: never
	delay   time.Duration // of each step of the engine
	view    view
}

func (m *member) newProcess() *process {
	p := &process{member: m, system: m.machine.StartProcess(), stack: m.host.NewStack()}
	run := launch.New(m.pool.ctx)
	p.ctx, p.cancel = run.Context(), run.Cancel
	run.Ended = func(err error) {
		defer m.pool.goroutines.Done()
		m.pool.after(0, func() { m.exited(p, err) })
	}
	cfg := p.config()
	m.pool.goroutines.Add(1)
	run.Start(cfg)
	return p
}

// config returns the configuration of a real host, with the script's timing and in-memory devices.
func (p *process) config() daemon.Config {
	m, s := p.member, p.member.pool.script
	cfg := daemon.NewConfig(m.identity, m.addresses)
	timing, e := scenarios.Timing(s), &cfg.Engine
	e.Seed, e.Voters, e.Timing = m.pool.seed+uint64(m.id), s.Voters, timing.Engine
	e.Pair = engine.DefaultPair()
	e.Pair.Epoch, e.Pair.EpochMax = timing.Epoch, max(timing.EpochMax, timing.Epoch)
	e.Pair.EpochIdle, e.Pair.Overlap = timing.EpochIdle, true
	e.Pair.AckTimeout, e.Pair.Resend = timing.AckTimeout, min(e.Pair.Resend, timing.AckTimeout)
	e.Mirror.IOTimeout, e.Mirror.Resend, e.Mirror.Compare = timing.IOTimeout, min(50*time.Millisecond, timing.IOTimeout/4), timing.Compare
	e.Lease, e.Pair.Lease = timing.Lease, timing.OutputLease
	e.Mirror.Linger = 100 * time.Millisecond
	// Scripts count on when the simulator's journal of 128 entries overflows. A guest here splits each write in two.
	e.Recovery, cfg.RecoveryTestTime = dr.Config{Journal: 2 * 128, Window: 2 * 64, CopyDepth: 4}, recoveryTestTime
	cfg.Silence, cfg.Poll = silence(s), 0
	cfg.Boot, cfg.Log = m.name+"-"+strconv.Itoa(m.boots), m.pool.log.With("at", m.name)
	cfg.Network, cfg.Journal, cfg.State = p.stack, p.system.Journal(), m.machine.Storage.State()
	if !m.witness {
		cfg.Hypervisor, cfg.ListenDisk = p.system.Hypervisor(), p.system.ListenDisk
		cfg.Disks = daemon.Disks{
			Folder: m.machine.Storage.Copies(), Sockets: m.machine.Storage.Sockets(), Devices: p.system.Devices(), Attacher: p.system.Attacher(),
		}
	}
	cfg.Hooks = daemon.Hooks{Step: p.onStep, Effect: p.onEffect, Stage: p.onStage, Clock: m.clock.reader(), Immovable: m.pool.immovable}
	cfg.Hooks.AlwaysLease = true
	cfg.Started = func(d *daemon.Daemon) { m.pool.after(0, func() { p.daemon = d }) }
	return cfg
}

// kill cuts the daemon off before it is told to end, so that its cleanup has no effect.
func (p *process) kill() {
	p.stack.Close()
	p.system.Kill()
	p.cancel(errKilled)
}

func (p *process) pause(paused bool) {
	p.stack.Pause(paused)
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case paused && p.resumed == nil:
		p.resumed = make(chan struct{})
	case !paused && p.resumed != nil:
		close(p.resumed)
		p.resumed = nil
	}
}

// control changes the controls of the member's daemon, if one runs.
func (m *member) control(change func(*controls)) {
	if p := m.process; p != nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		change(&p.controls)
	}
}

// schedule returns when the process may run; false if it was killed.
func (p *process) schedule() bool {
	p.mu.Lock()
	resumed := p.resumed
	p.mu.Unlock()
	if resumed != nil {
		select {
		case <-resumed:
		case <-p.ctx.Done():
		}
	}
	return p.ctx.Err() == nil
}

func (p *process) onStep(n *engine.Node) {
	if !p.schedule() {
		return
	}
	v := p.view // only the loop writes it
	if v.update(n, p.member.pool.script.Voters) {
		p.member.pool.observer.learn(n.Pool())
	}
	p.mu.Lock()
	p.view = v
	delay := p.delay
	p.mu.Unlock()
	if delay > 0 {
		sleep(p.ctx, delay)
	}
}

func (p *process) onEffect(e *model.Effect) {
	m := p.member
	p.mu.Lock()
	crash := p.crashIn == 1
	p.crashIn = max(p.crashIn-1, 0)
	p.mu.Unlock()
	if crash {
		m.pool.await(p.ctx, func() {
			if m.process == p {
				m.restart(faults.DefaultDaemonRestart)
			}
		})
	}
	if concernsPoints(e) && p.schedule() && !m.isClone {
		if v, effect := m.pool.vmNamed(m.pool.observer.name(e.VM)), *e; v != nil && v.points != nil {
			m.pool.await(p.ctx, func() { m.pool.observe(v, m, &effect) })
		}
	}
	if p.schedule() && e.Kind == model.EffectNotify && !m.isClone {
		m.pool.observer.notice(m.id, e.Notice)
		if notice := e.Notice; notice.Kind == model.NoticeDiverged {
			m.pool.await(p.ctx, func() { m.pool.acceptLoss(m, notice) })
		}
		if e.Notice.Kind == model.NoticeStateLost {
			id := e.Notice.VM
			m.pool.await(p.ctx, func() { m.pool.lostMemory(id) })
		}
	}
}

// onStage keeps the daemon at a stage until the script has had its chance to strike.
func (p *process) onStage(name string, stage api.Stage) {
	m := p.member
	if !p.schedule() {
		return
	}
	m.pool.await(p.ctx, func() {
		if v := m.pool.vmNamed(name); v != nil && m.process == p {
			m.pool.reached(v, stage, m)
		}
	})
	p.schedule()
}
