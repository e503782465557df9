package certify

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"holdfast/reports"
	"holdfast/reports/check"
	"holdfast/reports/history"
	"holdfast/scenarios/script"
	"holdfast/xen/lab"
	"holdfast/xen/qualify/workload"
)

// Options say how a script is run.
type Options struct {
	// Seed chooses what clients ask for.
	Seed uint64
	// Kind is how the guest is virtualised; empty for PVH.
	Kind lab.Kind
	// VCPUs are its processors; 0: one.
	VCPUs int
	// Service is what a guest serves that keeps its data on a disk; empty for the lab's registers.
	Service lab.Service
	// Stock is true for a lab with stock machines. Their guest is lab.StockGuest.
	Stock bool
	// Pace is how many real seconds a second of the script takes; 0: as many as the hosts are slower than real ones.
	Pace float64
	// Rounds is how often the script's faults happen to the same guest, each time when it is redundant again; 0: once. What the script counts, it
	// expects for each round.
	Rounds int
	// Logs gets what the machines have logged, at the end of the run; nil: nobody.
	Logs io.Writer
	// Limits bound the check of the history; zero values mean their defaults.
	Limits check.Limits
	// Say is told what happens; nil: nobody.
	Say func(format string, args ...any)
	// Step is told of the steps of a run; nil: nobody.
	Step func(Step)
	// Brief ends the run with the last reads: hosts are left as the faults left them, and not measured again.
	Brief bool

	look, list time.Duration // how often the observer looks and asks; tests are in a hurry
	boot       time.Duration // how long a host may take to start, instead of bootLimit; likewise

	inherits  *legacy // of the script before it in a Series; nil: the lab is new
	bequeaths bool    // the pool stays for another script
}

// teller returns Say, or somebody who says nothing.
func (o *Options) teller() func(format string, args ...any) {
	if o.Say == nil {
		return func(string, ...any) {}
	}
	return o.Say
}

// Result is what came of a run.
type Result struct {
	// Scenario is the report, with times on the script's clock.
	Scenario *reports.Scenario
	// History is what the clients saw, with real times.
	History *history.History
	Real    Real

	left *legacy
}

// Budgets, in real time and in the script's time.
const (
	serveLimit   = 5 * time.Minute  // until a guest's service answers for the first time
	protectLimit = 10 * time.Minute // until the driver has made it redundant
	bootLimit    = 5 * time.Minute  // until a host that was switched on is up
	listLimit    = time.Minute      // until a host has listed its domains, which takes 3 s with a factor of 100
	// convergeBudget is the script's time within which redundancy must be back, if the script names none.
	convergeBudget = 10 * time.Second
	// protectedEvery is how often the driver is asked in the script's time whether the VM is redundant: to answer costs hosts that copy memory a second.
	protectedEvery = 300 * time.Millisecond
	// settleBudget is the script's time for the last reads.
	settleBudget = 3 * time.Second
	// lateBudget is how much longer they are tried. The script has failed then, but only they tell whether a last write is lost.
	lateBudget = 9 * time.Second
	// timeout is that of a client's operation in the script's time, with bounds of real time. A connection that is dead
	// must not hide for long that somebody serves, and a slow answer is not a dead connection.
	timeout                   = 500 * time.Millisecond
	leastTimeout, mostTimeout = 4 * time.Second, 15 * time.Second
	// retry is the script's time that clients wait after a connection that failed.
	retry = 50 * time.Millisecond
)

// guestName is the VM's name in the toolstack, whatever the script calls it, so that one saved state serves all scripts.
const guestName = "vm"

// The lab's hosts. A new lab has the guest on the first one.
const firstHost, secondHost = "a", "b"

// GuestFor returns the guest that a lab has to have on its first host, from its saved state, before Run is called.
func GuestFor(s *script.Script, d Driver, opt Options) lab.Guest {
	if opt.Stock {
		g := lab.StockGuest(guestName)
		g.Kind, g.Service, g.VCPUs = cmp.Or(opt.Kind, g.Kind), cmp.Or(opt.Service, g.Service), opt.VCPUs
		return g
	}
	g := lab.Guest{Name: guestName, Kind: cmp.Or(opt.Kind, lab.PVH), Service: cmp.Or(opt.Service, lab.Registers), VCPUs: opt.VCPUs}
	g.Memory = lab.Memory(g.Kind, g.Service)
	if s.VMs[0].Service != script.ServiceRegisters {
		g.Disk = "/dev/lab/data"
	}
	d.Guest(&g)
	return g
}

// Run runs a script with a driver on a lab whose two hosts are up, the first of them with the guest of GuestFor. It
// fails only if ctx ends, if Supported fails, or if lab or driver cannot be brought to where the script begins. What
// goes wrong afterwards is in the result.
func Run(ctx context.Context, s *script.Script, d Driver, on Lab, opt Options) (*Result, error) {
	if err := Supported(s, d, opt); err != nil {
		return nil, err
	}
	opt.Say = opt.teller()
	r := newRun(s, d, on, opt)
	if err := r.prepare(ctx); err != nil {
		r.keepLogs(ctx)
		return nil, fmt.Errorf("scenario %s: %w", s.Name, err)
	}
	defer r.end()
	r.askStopEarly()
	if err := r.playRounds(ctx); err != nil {
		return nil, err
	}
	r.step(StepEnd)
	r.lastReads(ctx)
	r.hear(ctx)
	r.takeover(ctx)
	r.askStop(ctx)
	r.end() // what is found in the background must be known to the judge, and what comes now is not the driver's doing
	r.keepLogs(ctx)
	if !opt.Brief && r.sameHosts(ctx) && !opt.bequeaths {
		r.calibrateAgain(ctx)
	}
	if err := ctx.Err(); err != nil {
		return nil, context.Cause(ctx)
	}
	return r.judge(), nil
}

// run is one execution of a script.
type run struct {
	script *script.Script
	driver Driver
	opt    Options
	pool   *Pool
	labOf  map[string]string // name of a host in the script → in the lab
	// How fast the hosts were: before anything, when the script's clock began, and at the end; slow: much slower then than before.
	calm, loaded, after Calibration
	slow                bool

	observer *observer
	clients  *workload.Recording
	pauses   *pauses
	// What goes on in the background lives as long as this context, which stop ends. A run that only does faults has none.
	background context.Context
	stop       context.CancelFunc
	wait       sync.WaitGroup

	zero   time.Time       // when the script's clock began
	played time.Duration   // when the last part with faults ended, on that clock
	before workload.Stats  // what clients had met by then
	quiet  time.Time       // when clients were told to begin nothing more
	reread time.Time       // when the last reads began
	due    []event         // what is to happen, in order
	fired  map[int]bool    // actions whose stage was reached
	told   map[string]told // by the lab's name of a machine
	// arrivals are VMs at a stage that an action waits for.
	arrivals chan arrival
	hit      map[string]string // bound by "as" → host in the script

	mu        sync.Mutex
	hosts     map[string]*host         // by the lab's name
	starts    map[string]chan struct{} // by host that was switched on: closed when its last start has ended, in whatever way
	marks     []reports.Mark
	struck    []time.Duration // when there were faults and orders, in real time since the script's clock began
	notices   []reports.Mark
	failures  []failure
	healed    time.Time
	converged time.Duration // real, after healing; -1: never
	// What hosts had in use when the script's clock began, and when the VM was redundant again; nil: nobody counted.
	stock, left *Holdings
	peakKB      int // the most memory that one daemon was seen to have had
	// redundantBy is for each expectation of that kind what lacked then; empty: nothing.
	redundantBy map[*script.Expect]string
	ends        []string // lab hosts that run the guest at the end
	lostPower   bool     // the first fault was a loss of power
	took        Takeover // in this computer's time
	stopParts   *Stop
	readBack    bool // the last reads were answered
}

// failure is a rule that was broken. late: only because something took too long.
type failure struct {
	reports.Failure
	late bool
}

func newRun(s *script.Script, d Driver, on Lab, opt Options) *run {
	r := &run{
		script: s, driver: d, opt: opt, converged: -1, played: s.Run,
		pool:  &Pool{Lab: on, Guest: GuestFor(s, d, opt), Level: s.VMs[0].Level, Home: firstHost, Second: secondHost, Factor: 1, Say: opt.Say},
		fired: map[int]bool{}, told: map[string]told{}, arrivals: make(chan arrival), labOf: map[string]string{}, hit: map[string]string{}, hosts: map[string]*host{}, starts: map[string]chan struct{}{},
	}
	if l := opt.inherits; l != nil {
		r.pool.Home, r.pool.Second = l.home, r.pool.Other(l.home)
	}
	if usesWitness(s, d) {
		r.pool.Witness, r.labOf[s.Witness.Name] = lab.Witness, lab.Witness
	}
	for _, name := range r.pool.Machines() {
		r.hosts[name] = &host{}
	}
	for _, h := range s.Hosts {
		r.labOf[h.Name] = r.pool.Second
		if h.Name == s.VMs[0].Home {
			r.labOf[h.Name] = r.pool.Home
		}
	}
	return r
}

// name returns what the script calls a machine of the lab.
func (r *run) name(host string) string {
	if host == r.pool.Witness {
		return r.script.Witness.Name
	}
	for _, h := range r.script.Hosts {
		if r.labOf[h.Name] == host {
			return h.Name
		}
	}
	return host
}

// now returns the time of the script's clock.
func (r *run) now() time.Duration { return r.at(time.Now()) }

// at returns an instant of real time on the script's clock; what was before it began is at 0.
func (r *run) at(t time.Time) time.Duration {
	if r.zero.IsZero() {
		return 0
	}
	return max(time.Duration(float64(t.Sub(r.zero))/r.pool.Factor), 0)
}

// fail takes down that a rule was broken.
func (r *run) fail(rule, format string, args ...any) { r.broke(false, rule, format, args...) }

// failLate takes down that something took too long. It is no failure if the hosts turn out to have become slower.
func (r *run) failLate(rule, format string, args ...any) { r.broke(true, rule, format, args...) }

func (r *run) broke(late bool, rule, format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failures = append(r.failures, failure{reports.Failure{Rule: rule, At: reports.Time(r.now()), Text: fmt.Sprintf(format, args...)}, late})
}

// note takes down something that people want to know.
func (r *run) note(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	r.opt.Say("%s", text)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.notices = append(r.notices, reports.Mark{At: reports.Time(r.now()), Text: text})
}

// end ends everything in the background: nobody uses the lab when it returns.
func (r *run) end() {
	r.stop()
	if r.clients != nil {
		r.clients.Stop()
	}
	r.wait.Wait()
}

// converge waits until the VM is redundant again and somebody serves, or the time for that is over.
func (r *run) converge(ctx context.Context) {
	budget := convergeBudget
	for i := range r.script.Expects {
		if e := &r.script.Expects[i]; e.Kind == script.ExpectConverged {
			budget = max(budget, e.Duration)
		}
	}
	ctx, cancel := context.WithDeadline(ctx, r.healed.Add(r.pool.Real(budget)))
	defer cancel()
	missing := "the driver's tools did not answer"
	for {
		r.letRepair(ctx)
		state, err := r.driver.Protected(ctx, r.pool)
		switch {
		case err != nil && ctx.Err() != nil:
		case err != nil:
			missing = err.Error()
		case state.Missing == "":
			r.converged = time.Since(r.healed)
			r.note("the VM is redundant")
			return
		case state.Hopeless:
			r.fail("R9", "it will not be redundant again without a person: %s", state.Missing)
			return
		default:
			missing = state.Missing
		}
		select {
		case <-time.After(max(leastList, r.pool.Real(protectedEvery))):
		case <-ctx.Done():
			r.failLate("R9", "%s after the faults stopped: %s", reports.FormatNS(int64(budget)), missing)
			return
		}
	}
}

// lastReads ends the clients and has one of them read every key, if anybody runs the guest.
func (r *run) lastReads(ctx context.Context) {
	r.quiet = time.Now()
	r.clients.Stop()
	ends, known := r.whoRuns(ctx)
	if r.ends = ends; len(ends) == 0 {
		if !known {
			return
		}
		r.fail("R9", "no host runs the guest at the end: the last reads were not made, so what a last write came to is not known")
		r.explain(ctx)
		return
	}
	within := func(budget time.Duration) error {
		ctx, cancel := context.WithTimeoutCause(ctx, r.pool.Real(budget), errors.New("nobody answered"))
		defer cancel()
		return r.clients.LastReads(ctx)
	}
	r.reread = time.Now()
	err := within(settleBudget)
	if err != nil {
		r.failLate("R9", "the last reads were not answered within %s: %v", reports.FormatNS(int64(settleBudget)), err)
		err = within(lateBudget)
	}
	if r.readBack = err == nil; r.readBack {
		r.examine()
	}
}

// examineLimit is how long a service may take to read all of its data.
const examineLimit = 2 * time.Minute

// examine has the service read all of its data, if it can tell whether they are right.
func (r *run) examine() {
	service, _ := workload.Named(string(r.pool.Guest.Service))
	examined, can := service.(workload.Examined)
	if !can {
		return
	}
	ctx, cancel := context.WithTimeoutCause(r.background, examineLimit, fmt.Errorf("not within %v", examineLimit))
	defer cancel()
	if err := examined.Examine(ctx, dialGuest(r.pool)); err != nil {
		r.fail("history", "%s does not find all of its data right: %v", service.Name(), err)
		return
	}
	r.note("%s has read all of its data, and found them right", service.Name())
}

// guestIP returns the guest's address.
func guestIP(p *Pool) string { return lab.GuestAddress(p.Guest.Number) }

// dialGuest connects with the guest's service.
func dialGuest(p *Pool) workload.Dial {
	address := p.Guest.Address()
	return func(ctx context.Context) (net.Conn, error) { return p.Lab.Dial(ctx, address) }
}

// askGuest asks the guest's service something and waits for its answer.
func askGuest(ctx context.Context, p *Pool) error {
	service, err := workload.Named(string(p.Guest.Service))
	if err != nil {
		return err
	}
	s, err := service.Open(ctx, dialGuest(p))
	if err != nil {
		return err
	}
	return s.Close()
}
