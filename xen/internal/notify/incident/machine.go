package incident

import (
	"maps"
	"slices"
	"time"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/internal/settings"
)

// None of these delays exceeds alert.after.
const (
	// criticalDelay lets a failover finish, during which a VM is down and quorum may be missing.
	criticalDelay = 10 * time.Second
	// drillDelay lets the failovers of a drill come into its first message.
	drillDelay = 5 * time.Second
	// updateInterval is the least time between two critical messages about an incident. For warnings that is alert.after.
	updateInterval = time.Minute
	// clearDelay is how long all must be well before the all-clear.
	clearDelay = 30 * time.Second
)

// relapseTime is how long a problem must have been gone before its return is news, so that a loose cable makes one message.
const relapseTime = 10 * time.Minute

// Input is what a step depends on.
type Input struct {
	Now      time.Time
	Settings settings.Values
	Channels []string // those that get messages
	Mutes    []settings.Mute
	Status   *v1.StatusResponse // the sender's
	Problems []Problem          // of all members that the sender reaches
	ToDo     []string           // likewise
}

// Machine turns problems and notes into messages. Its own state is only how long things have lasted, which a restart may lose.
type Machine struct {
	origin string

	since    map[string]time.Time // when each present problem was first seen, by its key
	lastSeen map[string]time.Time // when each problem that was reported was last present
	noted    map[ID]time.Time     // when each note was first seen
	troubled time.Time            // when there last was a reason to keep an incident open
}

// NewMachine returns a machine whose entries in the ledger have an origin that no other one uses.
func NewMachine(origin string) *Machine { return &Machine{origin: origin} }

// finding is a problem with what the settings and the time make of it.
type finding struct {
	Problem
	told    string // its key in Incident.Told
	since   time.Time
	due     bool
	muted   bool
	planned bool
	drill   bool
}

// situation is all that one step knows.
type situation struct {
	*Input
	findings []finding
	notes    []Note   // those to report, without duplicates
	told     []string // of all open incidents
}

// Step advances the time. Only a member that sends changes the ledger. The others step too, so that they can take over without delay.
func (m *Machine) Step(l *Ledger, in *Input, sends bool) {
	s := m.observe(l, in)
	if !sends {
		return
	}
	if len(s.notes) == 0 {
		l.finishNotes()
	}
	news, critical := m.news(s)
	if len(l.Open) == 0 {
		if news {
			m.open(l, s)
		}
		return
	}
	m.forgetResolved(l, in.Now)
	// The absolute value keeps a clock that was ahead from silencing the incident.
	switch first, quiet := &l.Open[0], in.Now.Sub(l.Open[0].LastSent).Abs(); {
	case !s.troubled() && in.Now.Sub(m.troubled) >= in.atMost(clearDelay):
		m.close(l, s)
	case news && quiet >= in.Settings.Alert.After, critical && (!first.Critical || quiet >= in.atMost(updateInterval)):
		m.followUp(l, s, s.alert(first, false))
	case in.Settings.Alert.Repeat > 0 && quiet >= in.Settings.Alert.Repeat && len(s.reportable()) > 0:
		m.followUp(l, s, s.alert(first, true))
	}
}

func (in *Input) atMost(d time.Duration) time.Duration { return min(d, in.Settings.Alert.After) }

// has reports whether there is a mute of a kind for the pool, or for one of some names.
func (in *Input) has(kind settings.MuteKind, names ...string) bool {
	return slices.ContainsFunc(in.Mutes, func(m settings.Mute) bool {
		return m.Kind == kind && (m.Name == "" || slices.Contains(names, m.Name))
	})
}

// observe updates the machine's timers.
func (m *Machine) observe(l *Ledger, in *Input) *situation {
	s := &situation{Input: in}
	for _, i := range l.Open {
		s.told = append(s.told, i.Told...)
	}
	slices.Sort(s.told)
	since, maintained := map[string]time.Time{}, in.maintained()
	for _, p := range in.Problems {
		if key := p.key(); since[key].IsZero() && p.known() {
			since[key] = timeOr(m.since, key, in.Now)
			s.findings = append(s.findings, in.judge(p, since[key], slices.ContainsFunc(p.Members, maintained)))
		}
	}
	lastSeen := map[string]time.Time{}
	for _, key := range s.told {
		lastSeen[key] = timeOr(m.lastSeen, key, in.Now)
	}
	for _, f := range s.findings {
		lastSeen[f.told] = in.Now
	}
	noted, keys := map[ID]time.Time{}, map[string]bool{}
	for _, n := range l.Notes {
		noted[n.ID] = timeOr(m.noted, n.ID, in.Now)
		if !keys[n.Key] && !l.repeats(n) && !in.mutesNote(n) {
			keys[n.Key], s.notes = true, append(s.notes, n)
		}
	}
	m.since, m.lastSeen, m.noted = since, lastSeen, noted
	if s.troubled() || m.troubled.IsZero() {
		m.troubled = in.Now
	}
	return s
}

func timeOr[K comparable](times map[K]time.Time, key K, otherwise time.Time) time.Time {
	if t, has := times[key]; has {
		return t
	}
	return otherwise
}

// judge decides how long a problem may last before it is reported.
func (in *Input) judge(p Problem, since time.Time, inMaintenance bool) finding {
	f := finding{Problem: p, told: p.key(), since: since}
	delay := in.Settings.Alert.After
	if p.critical() && p.Kind != Starting { // a start may wait for its turn
		delay = in.atMost(criticalDelay)
	}
	switch {
	case in.has(settings.Drill, p.Members...) && !p.critical() && p.Kind != Resync:
		// Under another key, it is news again if it outlasts the drill.
		f.drill, f.told, delay = true, "drill/"+f.told, in.atMost(drillDelay)
	case p.critical() && p.VM != "": // work on a host is no reason for a VM to be down
		f.muted = in.has(settings.ByOperator, p.VM)
	case p.critical():
		f.muted = in.has(settings.ByOperator, p.Members...)
	default:
		f.muted = in.has(settings.ByOperator, append([]string{p.VM}, p.Members...)...) || in.has(settings.Planned, p.Members...)
		// A resync needs nobody. If a failure has made it necessary, that failure is reported.
		if f.planned = p.Kind == Resync || inMaintenance && p.Kind != OutOfService; f.planned {
			delay = in.Settings.Alert.Quiet
		}
	}
	f.due = !f.muted && in.Now.Sub(since) >= delay
	return f
}

// maintained returns a test for the hosts that are in maintenance.
func (in *Input) maintained() func(host string) bool {
	hosts := map[string]bool{}
	for _, p := range in.Problems {
		if p.Kind == Maintenance {
			hosts[p.Name] = true
		}
	}
	return func(host string) bool { return hosts[host] }
}

func (in *Input) mutesNote(n Note) bool {
	switch {
	case n.isFailover() && in.has(settings.Drill, n.Member):
		return false
	case n.Critical && n.VM != "":
		return in.has(settings.ByOperator, n.VM)
	}
	return in.has(settings.ByOperator, n.VM, n.Member)
}

func (s *situation) wasTold(key string) bool {
	_, found := slices.BinarySearch(s.told, key)
	return found
}

// knowsLost reports whether people have been told that a member is unreachable.
func (s *situation) knowsLost(member string) bool {
	key := Problem{Kind: HostLost, Name: member}.key()
	return s.wasTold(key) && !s.has(settings.Drill, member) || s.wasTold("drill/"+key) && s.has(settings.Drill, member)
}

// followsFromLoss reports whether a VM's warning is only what the reported loss of a host implies.
func (s *situation) followsFromLoss(f finding) bool {
	return !f.critical() && f.VM != "" && slices.ContainsFunc(f.Members, s.knowsLost)
}

// troubled reports whether an incident has to stay open. A problem that is muted, or expected of maintenance, only counts if it was
// reported. A resync does count: the all-clear promises two copies.
func (s *situation) troubled() bool {
	return slices.ContainsFunc(s.findings, func(f finding) bool {
		return s.wasTold(f.told) || !f.muted && (!f.planned || f.due || f.Kind == Resync)
	})
}

// reportable returns the problems that a message names.
func (s *situation) reportable() []finding {
	return slices.DeleteFunc(slices.Clone(s.findings), func(f finding) bool {
		return f.muted || !f.due && !s.wasTold(f.told) && (f.planned || f.critical())
	})
}

// news reports whether something is due that people have not been told, and whether that is critical.
func (m *Machine) news(s *situation) (news, critical bool) {
	for _, f := range s.findings {
		if f.due && !s.wasTold(f.told) && !s.followsFromLoss(f) {
			news, critical = true, critical || f.critical()
		}
	}
	for _, n := range s.notes {
		delay := s.Settings.Alert.After
		switch {
		case n.isFailover() && s.knowsLost(n.Member):
			continue // it is told with the next message
		case n.isFailover() && s.has(settings.Drill, n.Member):
			delay = s.atMost(drillDelay)
		case n.Critical:
			delay = s.atMost(criticalDelay)
		}
		if s.Now.Sub(m.noted[n.ID]) >= delay {
			news, critical = true, critical || n.Critical
		}
	}
	return news, critical
}

// open sends the first message. If all is well again by then, it is also the last.
func (m *Machine) open(l *Ledger, s *situation) {
	text := s.alert(nil, false)
	id := m.send(l, s, text, ID{})
	if !s.troubled() {
		return
	}
	l.Open = []Incident{{ID: id, Since: s.began(), Title: text.title, Drill: s.isDrill()}}
	m.record(l, s, text)
}

func (m *Machine) followUp(l *Ledger, s *situation, text text) {
	m.send(l, s, text, l.Open[0].ID)
	m.record(l, s, text)
}

// record notes in the first incident what a message has said.
func (m *Machine) record(l *Ledger, s *situation, text text) {
	i := &l.Open[0]
	told := slices.Clone(i.Told)
	for _, f := range s.reportable() {
		told = append(told, f.told)
	}
	slices.Sort(told)
	i.Version, i.Told, i.LastSent, i.Subject = l.next(m.origin), slices.Compact(told), s.Now, text.subject
	i.Critical, i.Drill = s.isCritical(), i.Drill && s.isDrill()
}

// close sends the all-clear into the thread of each open incident.
func (m *Machine) close(l *Ledger, s *situation) {
	for _, i := range l.Open {
		m.send(l, s, s.allClear(&i, m.troubled), i.ID)
	}
	l.closeAll()
}

func (m *Machine) send(l *Ledger, s *situation, text text, thread ID) ID {
	id := l.next(m.origin)
	l.post(Message{ID: id, Thread: thread, Time: s.Now, Subject: text.subject, Body: text.body}, s.Channels)
	for _, n := range s.notes {
		l.remember(n.Key, n.Time)
	}
	l.finishNotes()
	return id
}

// forgetResolved makes problems news again that have been gone for a while, although the incident continues.
func (m *Machine) forgetResolved(l *Ledger, now time.Time) {
	gone := maps.Clone(m.lastSeen)
	maps.DeleteFunc(gone, func(_ string, at time.Time) bool { return now.Sub(at) < relapseTime })
	for n := range l.Open {
		i := &l.Open[n]
		if told := slices.DeleteFunc(slices.Clone(i.Told), func(key string) bool { return !gone[key].IsZero() }); len(told) < len(i.Told) {
			i.Version, i.Told = l.next(m.origin), told
		}
	}
}
