package qualify

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	"holdfast/faults"
	"holdfast/reports"
	"holdfast/scenarios/script"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/qualify/service"
	"holdfast/xen/qualify/workload"
)

// play is one execution of a step. One goroutine owns it, and only the fields below mu are shared with the watcher.
type play struct {
	*session
	step  Step
	hosts map[string]string // the pool's, by the script's names and those of "as"
	zero  time.Time
	late  map[time.Duration]time.Duration // by how much the actions of each time in the script had ended after it

	clients *workload.Recording
	stream  *stream
	before  reading
	after   *reading // nil: the guest did not answer at the end
	moves   chan error
	moving  int
	cuts    []cut
	crashes []time.Duration
	losses  []time.Duration // of the guest or a host
	reset   *reset          // nil: the script has none
	// lastToken is what drawTokens has returned for the last cut, and may be called again; without one, it returns 0.
	lastToken func() uint64
	beforeCut reading // of the guest that gave the tokens

	marks     []reports.Mark
	failures  []reports.Failure
	resets    int64
	converged time.Duration // after the last action; -1: never
	stopped   time.Duration // when the clients had ended; 0: the guest did not answer

	mu     sync.Mutex
	sights []sight
}

// sight is a status, which was asked for at a time.
type sight struct {
	at      time.Duration
	vm      *v1.VM
	partner *v1.Member
}

// cut is a time in which the guest's replication was certainly cut; to is 0 while it lasts.
type cut struct {
	from, to time.Duration
	revision string // of the guest, before it
}

func (p *play) now() time.Duration { return time.Since(p.zero) }

func (p *play) fail(rule, format string, args ...any) {
	p.failures = append(p.failures, reports.Failure{Rule: rule, At: reports.Time(p.now()), Text: fmt.Sprintf(format, args...)})
}

// play runs a step whose guest is prepared. It fails if the script could not begin.
func (s *session) play(ctx context.Context, step Step) (*reports.Scenario, error) {
	ctx, cancel := context.WithCancel(ctx)
	var background sync.WaitGroup
	defer background.Wait()
	defer cancel()
	p := &play{
		session: s, step: step, converged: -1, moves: make(chan error, len(step.Script.Actions)),
		late: map[time.Duration]time.Duration{}, lastToken: func() uint64 { return 0 },
	}
	cursor, err := p.begin(ctx)
	if err != nil {
		return nil, err
	}
	var acted atomic.Bool
	background.Go(func() {
		for pause := pollInterval; sleep(ctx, pause); {
			began := time.Now()
			_, _ = p.look(ctx) // whatever needs the daemon reports that it does not answer
			if acted.Load() {  // until then, cuts are judged by these sights
				pause = backoff(began)
			}
		}
	})
	if p.reset != nil {
		background.Go(func() { p.writeBlocks(ctx) })
	}
	if len(p.before.Failures) == 0 {
		p.act(ctx)
		acted.Store(true)
		p.converge(ctx)
	}
	p.reportReset()
	if ctx.Err() != nil {
		p.clients.Finish(p.zero)
		return nil, ctx.Err()
	}
	return p.judge(ctx, cursor), nil
}

// begin starts the clients and the script's clock, and returns the cursor of the events.
func (p *play) begin(ctx context.Context) (cursor string, err error) {
	s, vm := p.step.Script, p.step.Script.VMs[0]
	if p.step.Resets() {
		if err := p.prepareReset(ctx); err != nil {
			return "", err
		}
	}
	load := workload.Load{
		Object: vm.Name, Clients: s.Clients[0].Count, Keys: s.Clients[0].Keys, Rate: float64(s.Clients[0].Rate), Seed: p.Seed,
		Timeout: 5 * time.Second, Connect: answerLimit, First: readyLimit,
	}
	commands, port := []string{"check", "report"}, service.Port
	if vm.Service == script.ServiceRegisters {
		port = service.MemoryPort
	}
	if p.step.Method != "" { // every page has to pass through a checkpoint, and no client may give a connection up
		commands[0], load.Timeout = "rewrite", 2*time.Minute
	}
	if p.before, err = p.guest.ask(ctx, readyLimit, commands...); err != nil {
		return "", err
	}
	if _, err := p.await(ctx, p.step.level(), readyLimit, nil); err != nil {
		return "", err
	}
	status, err := p.status(ctx)
	if err != nil {
		return "", err
	}
	first := sight{0, vmOf(status, p.guest.name), member(status, p.Partner)}
	p.sights, p.hosts = []sight{first}, map[string]string{}
	for _, h := range s.Hosts {
		if p.hosts[h.Name] = first.vm.GetRunsOn(); h.Name != vm.Home {
			p.hosts[h.Name] = p.other(first.vm.GetRunsOn())
		}
	}
	if p.stream, err = p.guest.startStream(ctx); err != nil {
		return "", err
	}
	dial := p.guest.dial
	p.clients, err = workload.Start(ctx, workload.Registers{}, func(ctx context.Context) (net.Conn, error) { return dial(ctx, port) }, load)
	p.zero = time.Now()
	return status.Cursor, err
}

func (s *session) other(host string) string {
	if host == s.self {
		return s.Partner
	}
	return s.self
}

// look adds a sight.
func (p *play) look(ctx context.Context) (sight, error) {
	at := p.now()
	status, err := p.status(ctx)
	if err != nil {
		return sight{}, err
	}
	s := sight{at, vmOf(status, p.guest.name), member(status, p.Partner)}
	p.mu.Lock()
	defer p.mu.Unlock()
	if at >= p.sights[len(p.sights)-1].at { // else it may be older than that
		p.sights = append(p.sights, s)
	}
	return s, nil
}

func (p *play) seen() []sight {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clip(p.sights)
}

func (p *play) latest() sight { all := p.seen(); return all[len(all)-1] }

// hostOf returns the host that a role means now.
func (p *play) hostOf(r faults.Role) string {
	host := p.hosts[r.Name]
	if r.Kind == faults.RolePrimary || r.Kind == faults.RoleSecondary {
		host = p.latest().vm.GetRunsOn()
	}
	if r.Other != (r.Kind == faults.RoleSecondary) {
		return p.other(host)
	}
	return host
}

// act does the script's actions in their order until something fails, and heals what is left at its end.
func (p *play) act(ctx context.Context) {
	var actions []script.Action
	for _, a := range p.step.Script.Actions {
		if actions = append(actions, a); a.Fault.Kind == faults.Cut && a.Fault.For > 0 {
			a.Trigger.At, a.Fault.Kind, a.Fault.For = a.Trigger.At+a.Fault.For, faults.Heal, 0
			actions = append(actions, a)
		}
	}
	slices.SortStableFunc(actions, func(a, b script.Action) int { return cmp.Compare(a.Trigger.At, b.Trigger.At) })
	for _, a := range actions {
		if len(p.failures) > 0 || a.Trigger.At > p.step.Script.Run || !sleep(ctx, a.Trigger.At+p.lateAt(a.Trigger.At)-p.now()) {
			break
		}
		if a.As != "" {
			p.hosts[a.As] = p.hostOf(a.Fault.Member)
		}
		p.lastToken() // a later one could be from after a failover
		f := a.Fault
		order := f.Kind == faults.Heal || f.Kind == faults.Migrate || f.Kind == faults.PowerOn
		p.marks = append(p.marks, reports.Mark{At: reports.Time(p.now()), Text: f.String(), Order: order})
		if err := p.perform(ctx, f); err != nil {
			p.fail("crash", "line %d: %v could not be done: %v", a.Note.Line, f, plain(err))
			break
		}
		p.late[a.Trigger.At] = p.now() - a.Trigger.At
	}
	if len(p.failures) == 0 {
		sleep(ctx, p.step.Script.Run+p.lateAt(p.step.Script.Run)-p.now())
	}
	p.lastToken()
	if err := p.heal(ctx); err != nil {
		p.fail("crash", "the guest's replication stays cut: %v", plain(err))
	}
}

// lateAt returns by how much a time of the script is postponed: its clock stands still during each action, which can be slow.
func (p *play) lateAt(t time.Duration) (late time.Duration) {
	for at, by := range p.late {
		if at <= t {
			late = max(late, by)
		}
	}
	return late
}

func (p *play) inject(ctx context.Context, fault v1.InjectRequest_Fault) error {
	_, err := p.service.Inject(ctx, connect.NewRequest(&v1.InjectRequest{Run: p.lease, Vm: p.guest.name, Fault: fault}))
	return err
}

func (p *play) isCut() bool { return len(p.cuts) > 0 && p.cuts[len(p.cuts)-1].to == 0 }

func (p *play) cut(ctx context.Context) error {
	if p.isCut() {
		return nil
	}
	if p.step.Method != "" {
		if err := p.watchOutput(ctx); err != nil {
			return fmt.Errorf("the guest does not answer %w", err)
		}
	}
	revision := p.latest().vm.GetRevision()
	err := p.inject(ctx, v1.InjectRequest_CUT)
	p.cuts = append(p.cuts, cut{from: p.now(), revision: revision})
	return err
}

func (p *play) heal(ctx context.Context) error {
	if !p.isCut() {
		return nil
	}
	p.cuts[len(p.cuts)-1].to = p.now()
	err := p.inject(ctx, v1.InjectRequest_HEAL)
	if p.resetOrdered() && connect.CodeOf(err) == connect.CodeUnavailable {
		return nil // the partner's next daemon knows of no cut
	}
	return err
}

func (p *play) perform(ctx context.Context, f faults.Fault) error {
	switch f.Kind {
	case faults.CrashVM:
		if p.isCut() {
			_, _ = p.look(ctx) // so that the whole cut can be judged
		}
		p.crashes, p.losses = append(p.crashes, p.now()), append(p.losses, p.now())
		return p.inject(ctx, v1.InjectRequest_DESTROY)
	case faults.Cut:
		return p.cut(ctx)
	case faults.Heal:
		return p.heal(ctx)
	case faults.Migrate:
		method := map[faults.Move]v1.Migration_Method{faults.MoveLive: v1.Migration_LIVE, faults.MoveShutdown: v1.Migration_SHUTDOWN}[f.Move]
		move := &v1.Migrate{Vm: p.guest.name, To: p.other(p.latest().vm.GetRunsOn()), Method: method}
		p.moving++
		go func() { p.moves <- p.insist(ctx, &v1.DoRequest{Order: &v1.DoRequest_Migrate{Migrate: move}}) }()
	case faults.PowerOff, faults.Reboot:
		if host := p.hostOf(f.Member); host != p.Partner {
			return fmt.Errorf("the clients run on %s", host)
		}
		return p.orderReset(ctx)
	}
	return nil // power-on: a host that was reset boots by itself
}

// converge waits until the guest serves and is redundant again, and then has the clients read every key and the guest check itself.
func (p *play) converge(ctx context.Context) {
	healed := p.now()
	for range p.moving {
		if err := <-p.moves; err != nil {
			p.fail("R9", "the guest did not move: %v", err)
		}
	}
	if p.resetOrdered() && len(p.failures) == 0 {
		p.awaitHost(ctx)
	}
	// Only an answer shows that the status is from after the faults.
	answer, err := p.guest.report(ctx, bootLimit)
	if err != nil {
		p.fail("R9", "the guest does not answer %v. %s", err, p.latest().vm.GetNote())
		return
	}
	limit := readyLimit
	if len(p.failures) > 0 { // a disk that ignores flushes may have lost the guest's copy for good
		limit = time.Minute
	}
	p.checkToken(answer)
	if _, err := p.await(ctx, p.step.level(), limit, nil); err != nil {
		p.fail("R9", "the guest is not redundant again %v", err)
	} else {
		p.converged = p.now() - healed
	}
	_, _ = p.look(ctx)
	p.clients.Stop()
	p.stopped = p.now()
	limited, cancel := context.WithTimeout(ctx, bootLimit)
	defer cancel()
	if err := p.clients.LastReads(limited); err != nil {
		p.fail("R9", "the guest did not answer the %v", err)
	}
	var broken error
	if answer.Boot == p.before.Boot {
		broken = p.stream.check(ctx)
	}
	p.stream.stop() // its echoes cause one checkpoint after the other, which can leave the guest too little time for its check
	after, err := p.guest.ask(ctx, readyLimit, "check", "report")
	if err != nil {
		p.fail("R9", "%v", err)
		return
	}
	if p.after = &after; after.Boot != p.before.Boot {
		return
	}
	if errors.Is(broken, errCorrupted) {
		p.fail("R3", "%v", broken)
	} else if broken != nil {
		p.resets++
	}
}
