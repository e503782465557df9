package pair

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"holdfast/engine/model"
)

// pairMachine connects a primary and a secondary by a channel that loses, repeats and reorders. It has a
// plug, and a guest that talks all the time. It knows what the secondary really sealed and checks every
// effect against that.
type pairMachine struct {
	checkpoints bool
	overlap     bool // the plug holds two marks
	now         model.Time
	gen         model.Gen
	sessions    uint64
	p           *Primary
	s           *Secondary
	bag         []model.Message
	out         model.Effects

	capture   model.Epoch // under way in the hypervisor; 0: none
	held      model.Seq   // disk writes that arrived at the secondary
	written   model.Seq
	renounced model.Gen

	copying uint64 // session whose first copy is under way; 0: none

	// The plug counts, as the kernel's does: what came since the newest mark, and before each mark that is not released.
	plug    []model.Epoch // the epoch of each output that waits
	passing bool
	current int
	marks   []int

	sealing model.Message
	sealed  map[uint64]model.Epoch // by session: the newest that was sealed and acknowledged
	acks    map[uint64]model.Epoch // by session: the newest acknowledged
	chain   model.Epoch            // the newest of the secondary's present session
}

func newPairMachine(checkpoints, overlap bool) *pairMachine {
	timing := testTiming
	timing.Overlap = true
	m := &pairMachine{
		checkpoints: checkpoints, overlap: overlap, gen: 1, p: NewPrimary(vmID, timing, checkpoints, 0), s: NewSecondary(vmID),
		passing: true, sealed: map[uint64]model.Epoch{}, acks: map[uint64]model.Epoch{},
	}
	m.p.Pass(&m.out) // as always when an instance begins to run
	m.out.Reset()
	return m
}

// settle performs and checks the effects of a step.
func (m *pairMachine) settle(t require.TestingT) {
	for i := range m.out.List {
		m.effect(t, &m.out.List[i])
	}
	m.out.Reset()
}

func (m *pairMachine) effect(t require.TestingT, e *model.Effect) {
	switch e.Kind {
	case model.EffectSend:
		m.send(t, &e.Message)
	case model.EffectCapture:
		require.Zero(t, m.capture, "a capture begins while another one is under way")
		require.Zero(t, m.copying, "a capture begins before the first copy is made")
		m.capture = e.Epoch
		if !e.Flags.Has(model.FlagFull) {
			m.mark(t)
		}
	case model.EffectPrecopy:
		if m.copying = 0; e.Flags.Has(model.FlagOn) {
			m.copying = e.Session
		}
	case model.EffectMark:
		m.mark(t)
	case model.EffectHold:
		require.True(t, m.passing, "to a plug that holds it is one more mark")
		m.passing = false
	case model.EffectPass:
		m.passing, m.current, m.marks, m.plug = true, 0, nil, nil
	case model.EffectRelease:
		m.release(t, e.Epoch)
	case model.EffectSeal:
		require.Zero(t, m.sealing.Kind, "two seals at a time")
		require.LessOrEqual(t, e.Seq, m.held, "sealed without its disk writes")
		m.sealing = model.Message{Kind: model.MsgCheckpoint, Gen: e.Gen, Epoch: e.Epoch, Session: e.Session}
	case model.EffectApply:
		require.Equal(t, m.sealed[e.Session], e.Epoch, "applied what is not the newest sealed")
	case model.EffectDiscard:
		m.sealing, m.chain = model.Message{}, 0
	}
}

func (m *pairMachine) mark(t require.TestingT) {
	require.False(t, m.passing, "a mark makes a plug hold that is to pass")
	require.True(t, len(m.marks) == 0 || m.overlap && len(m.marks) == 1, "more marks than the plug holds")
	m.marks, m.current = append(m.marks, m.current), 0
}

// release checks R1: the epoch was acknowledged in this session by a secondary that holds it.
func (m *pairMachine) release(t require.TestingT, epoch model.Epoch) {
	session := m.p.Session()
	require.False(t, m.passing, "release while output flows")
	require.Equal(t, Holding, m.p.State())
	require.GreaterOrEqual(t, m.acks[session], epoch, "R1: released without acknowledgement")
	if m.checkpoints {
		require.GreaterOrEqual(t, m.sealed[session], epoch, "R1: released without checkpoint")
	}
	require.NotEmpty(t, m.marks, "release without a mark")
	for _, of := range m.plug[:m.marks[0]] {
		require.LessOrEqual(t, of, epoch, "R1: output of a later epoch leaves")
	}
	m.plug, m.marks = m.plug[m.marks[0]:], m.marks[1:]
}

func (m *pairMachine) send(t require.TestingT, msg *model.Message) {
	copied := *msg
	copied.From = primary + secondary - copied.To
	if msg.Kind == model.MsgAck {
		require.Greater(t, msg.Gen, m.renounced, "R3: acknowledged after renouncing")
		if m.checkpoints {
			require.GreaterOrEqual(t, m.sealed[msg.Session], msg.Epoch, "acknowledged without having sealed")
		}
		m.acks[msg.Session] = max(m.acks[msg.Session], msg.Epoch)
	}
	m.bag = append(m.bag, copied)
}

// deliver hands a message over; the seal that it starts completes later.
func (m *pairMachine) deliver(t require.TestingT, msg model.Message) {
	switch msg.Kind {
	case model.MsgCheckpoint:
		m.s.Checkpoint(&msg, m.held, &m.out)
	case model.MsgBarrier:
		m.s.Barrier(&msg, &m.out)
	case model.MsgAck:
		m.p.Ack(m.now, &msg, m.gen, &m.out)
	case model.MsgRefuse:
		m.p.Refused(&msg)
	}
	m.settle(t)
}

// seal completes the seal under way.
func (m *pairMachine) seal(t require.TestingT) {
	done := m.sealing
	m.sealing = model.Message{}
	if done.Kind == 0 || done.Session != m.s.Session() {
		return
	}
	if done.Gen > m.renounced {
		if m.chain != 0 {
			require.Equal(t, m.chain+1, done.Epoch, "the chain of checkpoints has a gap")
		}
		m.chain = done.Epoch
		m.sealed[done.Session] = done.Epoch
	}
	m.s.Sealed(done.Epoch, &m.out)
	m.s.Poll(m.held, &m.out)
	m.settle(t)
	if m.checkpoints {
		require.Equal(t, m.chain, m.s.Newest())
	}
}

// connect begins a session between the two.
func (m *pairMachine) connect(t require.TestingT) {
	m.sessions++
	m.held, m.written = 0, 0
	m.s.Reset(m.sessions, &m.out)
	m.p.Begin(m.now, m.gen, secondary, m.sessions, &m.out)
	m.settle(t)
}

// expose is the log's word that the primary goes on alone.
func (m *pairMachine) expose(t require.TestingT) {
	m.gen++
	m.p.Continue(m.gen)
	m.p.Pass(&m.out)
	m.settle(t)
}

func (m *pairMachine) wait(t require.TestingT, d time.Duration) {
	m.now = m.now.Add(d)
	m.p.Wake(m.now, m.gen, &m.out)
	m.settle(t)
	require.Greater(t, m.p.NextWake(), m.now, "it would be woken for ever")
	m.tick(t)
}

// tick ends the epoch if it is time, and lets the guest speak.
func (m *pairMachine) tick(t require.TestingT) {
	if m.p.WantsCapture(m.now) {
		m.p.Capture(m.now, m.gen, false, &m.out)
		m.settle(t)
	}
	if !m.passing && len(m.plug) < 100 {
		m.plug = append(m.plug, m.p.Epoch())
		m.current++
		m.p.Output(m.now, m.gen, &m.out)
		m.settle(t)
	}
}

// endCopy ends the first copy.
func (m *pairMachine) endCopy(failed bool) {
	session := m.copying
	m.copying = 0
	m.p.Precopied(m.now, session, failed)
}

func (m *pairMachine) endCapture(t require.TestingT, failed bool) {
	if epoch := m.capture; epoch != 0 {
		m.capture = 0
		if m.p.Captured(m.now, epoch, 1, failed) {
			m.p.Ship(m.now, m.written, false, &m.out)
			if m.overlap {
				m.p.AllowOverlap(m.now)
			}
		}
		m.settle(t)
	}
}

// heal delivers everything in order until the pair is at rest, and reports whether it got there.
func (m *pairMachine) heal(t require.TestingT) {
	acked := m.p.Acked()
	for range 60 {
		if m.copying != 0 {
			m.endCopy(false)
		}
		m.endCapture(t, false)
		m.held = m.written
		m.s.Poll(m.held, &m.out)
		m.settle(t)
		m.seal(t)
		for len(m.bag) > 0 {
			msg := m.bag[0]
			m.bag = m.bag[1:]
			m.deliver(t, msg)
			m.seal(t)
		}
		m.wait(t, 20*time.Millisecond)
	}
	if m.p.State() == Passing || m.p.Failed() || m.s.Session() != m.p.Session() || m.gen <= m.renounced {
		return
	}
	require.Equal(t, Holding, m.p.State(), "the channel is good: the first checkpoint must get through")
	require.Greater(t, m.p.Acked(), acked, "the channel is good: epochs must go on")
	require.True(t, len(m.plug) == 0 || m.plug[0] > m.p.Acked(), "output stays in the plug that may leave")
}

func TestMachine(t *testing.T) {
	for _, name := range []string{"checkpoints", "barriers"} {
		checkpoints := name == "checkpoints"
		t.Run(name, func(t *testing.T) {
			rapid.Check(t, func(t *rapid.T) {
				m := newPairMachine(checkpoints, false)
				t.Repeat(m.actions())
				m.heal(t)
			})
		})
	}
}

// TestMachineWithOverlap begins with a pair that is protected, so that most runs have two checkpoints unacknowledged.
func TestMachineWithOverlap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := newPairMachine(true, true)
		m.connect(t)
		m.heal(t)
		for i := 0; m.p.Unacknowledged() < 2; i++ {
			require.Less(t, i, 10, "epochs do not overlap")
			m.endCapture(t, false)
			m.wait(t, testTiming.Epoch)
		}
		t.Repeat(m.actions())
		m.heal(t)
	})
}

func (m *pairMachine) actions() map[string]func(*rapid.T) {
	pick := func(t *rapid.T) int {
		if len(m.bag) == 0 {
			t.Skip("nothing on its way")
		}
		return rapid.IntRange(0, min(len(m.bag), 6)-1).Draw(t, "message")
	}
	take := func(i int) model.Message {
		msg := m.bag[i]
		m.bag = append(m.bag[:i:i], m.bag[i+1:]...)
		return msg
	}
	return map[string]func(*rapid.T){
		"connect": func(t *rapid.T) {
			if m.p.State() != Passing && !m.p.Failed() {
				t.Skip("connected")
			}
			m.expose(t)
			m.connect(t)
		},
		"reconnect": func(t *rapid.T) {
			if m.checkpoints || m.p.State() == Passing {
				t.Skip("a new session needs the log's word")
			}
			m.p.Disconnect(&m.out)
			m.connect(t)
		},
		"deliver": func(t *rapid.T) { m.deliver(t, take(pick(t))) },
		"repeat":  func(t *rapid.T) { m.deliver(t, m.bag[pick(t)]) },
		"lose":    func(t *rapid.T) { take(pick(t)) },
		"seal":    func(t *rapid.T) { m.seal(t) },
		"end":     func(t *rapid.T) { m.endCapture(t, rapid.IntRange(0, 19).Draw(t, "fails") == 0) },
		"copied": func(t *rapid.T) {
			if m.copying == 0 {
				t.Skip("no first copy is under way")
			}
			m.endCopy(rapid.IntRange(0, 9).Draw(t, "fails") == 0)
		},
		"progress": func(t *rapid.T) {
			m.p.Progress(m.now, m.p.Session(), model.Epoch(rapid.IntRange(0, int(m.p.Epoch())).Draw(t, "epoch")))
		},
		"wait":       func(t *rapid.T) { m.wait(t, time.Duration(rapid.IntRange(1, 150).Draw(t, "ms"))*time.Millisecond) },
		"write":      func(*rapid.T) { m.written++ },
		"arrive":     func(t *rapid.T) { m.held = m.written; m.s.Poll(m.held, &m.out); m.settle(t) },
		"new number": func(*rapid.T) { m.gen++; m.p.Continue(m.gen) },
		"renounce":   func(*rapid.T) { m.renounced = max(m.renounced, m.gen); m.s.Renounce(m.gen) },
		"expose":     func(t *rapid.T) { m.expose(t) },
		"forget":     func(t *rapid.T) { m.s.Reset(0, &m.out); m.settle(t) },
		"":           func(t *rapid.T) { m.tick(t) },
	}
}
