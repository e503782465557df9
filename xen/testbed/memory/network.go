package memory

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/disk/nbd/nbdtest"
	"holdfast/xen/hypervisor"
)

// Network is what hosts and clients of guests are on.
type Network struct {
	// DialDisk connects a guest to its disk; nil: nbdtest.Dial.
	DialDisk func(socket string) (*nbdtest.Client, error)

	mesh Mesh

	mu    sync.Mutex
	hosts []*Host
	// complaints are what guests found wrong.
	complaints []string
	// carriers are the hosts that take traffic of guests elsewhere to the network, by the guest's name.
	carriers sync.Map
	// asked are questions that hosts of twins hear, by the guest's name.
	asked map[string]*questions
	// voices are the NICs on which guests spoke last, by the guest's name.
	voices map[string]*NIC
	// repeated is how many of them were asked again.
	alert    atomic.Bool
	repeated atomic.Int64
	// again is the newest count that a host has told in the place of one that was lost.
	again atomic.Uint64
	// taken is the newest count that went with the newest checkpoint.
	taken atomic.Uint64
}

// questions are what clients asked since the last checkpoint, and before it.
type questions struct{ before, since []func(uint64) }

// NewHost adds a host.
func (n *Network) NewHost() *Host {
	h := &Host{network: n, domains: map[string]*Domain{}, boots: map[string]string{}, remembered: map[model.VMID]remembered{}}
	h.wireGuard = n.mesh.NewWireGuard()
	h.machine = hypervisor.Machine{Release: hypervisor.Release{Xen: "4.17.5", DeviceModel: "7.2.9"}, Free: 1 << 30, UEFI: true}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.hosts = append(n.hosts, h)
	return h
}

// askAgain is how long a client waits for an answer before it asks anew.
const askAgain = time.Second

// travel is how long a request takes to reach the guest. Without it, a client that asks in a loop would stop a virtual clock.
const travel = time.Millisecond

// Count has the guest count once more and returns the count that it tells. A request whose answer is lost is repeated,
// and may have been counted. So the count rises by one or more with each call, and never falls while no acknowledged
// state is lost.
func (n *Network) Count(ctx context.Context, guest string) (uint64, error) {
	answers := make(chan uint64, 1)
	answer := func(count uint64) {
		select {
		case answers <- count:
		default: // another one came first
		}
	}
	time.Sleep(travel)
	repeat := time.NewTicker(askAgain)
	defer repeat.Stop()
	for {
		n.mu.Lock()
		hosts := n.hosts
		n.mu.Unlock()
		for _, h := range hosts {
			if d := h.running(guest); d != nil && d.nic.connected() {
				d.Serve(answer)
			}
		}
		select {
		case count := <-answers:
			return count, nil
		case <-repeat.C:
		case <-ctx.Done():
			return 0, fmt.Errorf("guest %s does not answer: %w", guest, ctx.Err())
		}
	}
}

// NIC is a guest's NIC. Its plug holds two marks, like that of package plug.
type NIC struct {
	lease lease

	host  *Host
	guest string
	led   atomic.Pointer[hypervisor.Tunnel] // through which its traffic leaves; nil: it leaves from this host
	tells atomic.Bool                       // the host of the twin hears what clients ask

	answered atomic.Uint64 // how many requests

	mu        sync.Mutex
	passes    bool
	shut      bool
	hasOutput bool
	waiter    func() // for that; nil: nobody
	queue     []func()
	said      [][]byte // counts, for the next checkpoint
	marks     []int    // oldest first: so many of the queue lie before each

	former bool // another one has spoken for the guest since; the network has it
}

// hears finds out whether two instances of a guest speak: one in whose place another one has spoken is to be silent for ever.
func (n *Network) hears(c *NIC) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if c.former {
		n.complaints = append(n.complaints, "guest "+c.guest+" speaks where it does not run any more")
		return
	}
	if n.voices == nil {
		n.voices = map[string]*NIC{}
	}
	if last := n.voices[c.guest]; last != nil && last != c {
		last.former = true
	}
	n.voices[c.guest] = c
}

// connected reports whether there is a way between the NIC and the network.
func (c *NIC) connected() bool {
	led := c.led.Load()
	if led == nil {
		return !c.host.unplugged.Load()
	}
	if !c.host.wireGuard.Reaches(led.Peer) {
		return false
	}
	carrier, there := c.host.network.carriers.Load(c.guest)
	return there && carrier != c.host && !carrier.(*Host).unplugged.Load()
}

// Lead has the traffic leave by way of another host, and Back by this one.
func (c *NIC) Lead(t hypervisor.Tunnel) error {
	c.led.Store(&t)
	return nil
}

// Back ends Lead.
func (c *NIC) Back() error {
	c.led.Store(nil)
	return nil
}

// answer tells a client a count.
func (c *NIC) answer(count uint64, client func(uint64)) {
	c.answered.Add(1)
	if c.tells.Load() {
		c.mu.Lock()
		c.said = append(c.said, binary.LittleEndian.AppendUint64(nil, count))
		c.mu.Unlock()
	}
	c.say(func() { client(count) })
}

// Said returns the counts that were told since the last call.
func (c *NIC) Said() (said [][]byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	said, c.said = c.said, nil
	var newest uint64
	for _, count := range said {
		newest = binary.LittleEndian.Uint64(count)
	}
	c.host.network.taken.Store(newest)
	return said
}

func (c *NIC) say(said func()) {
	packet := func() {
		if c.connected() {
			c.host.network.hears(c)
			said()
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.lease.end.IsZero() {
		c.ring()
	} else {
		c.lease.sent = true
	}
	switch {
	case c.shut:
	case c.passes || time.Now().Before(c.lease.end):
		packet()
	default:
		c.queue = append(c.queue, packet)
	}
}

func (c *NIC) ring() {
	c.hasOutput = true
	if c.waiter != nil {
		go c.waiter()
		c.waiter = nil
	}
}

// Hold makes what comes from now on wait.
func (c *NIC) Hold() error {
	if err := c.host.fail(Holding); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.endLease()
	c.passes, c.marks = false, nil
	return nil
}

// Mark remembers the end of an epoch, if output waits at all.
func (c *NIC) Mark() error {
	if err := c.host.fail(Marking); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.marks) == c.Marks() {
		return errors.New("the plug has no room for another mark")
	}
	if !c.passes {
		c.marks = append(c.marks, len(c.queue))
	}
	return nil
}

// Marks returns how many unreleased marks the plug holds.
func (c *NIC) Marks() int { return 2 }

// Release lets go what lies before the oldest mark.
func (c *NIC) Release() error {
	if err := c.host.fail(Releasing); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.marks) > 0 {
		n := c.marks[0]
		c.marks = c.marks[1:]
		c.leave(n)
	}
	return nil
}

// Pass lets everything go, now and from now on.
func (c *NIC) Pass() error {
	if err := c.host.fail(Passing); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.endLease()
	c.passes, c.marks = true, nil
	c.leave(len(c.queue))
	return nil
}

func (c *NIC) leave(n int) {
	for _, packet := range c.queue[:n] {
		packet()
	}
	c.queue = c.queue[n:]
	for i := range c.marks {
		c.marks[i] -= n
	}
}

// Drop drops what waits, and its marks. What comes from now on waits.
func (c *NIC) Drop() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.endLease()
	c.passes, c.queue, c.marks = false, nil, nil
	return nil
}

// Shut drops what waits and all that still comes.
func (c *NIC) Shut() error {
	if err := c.host.fail(Shutting); err != nil {
		return err
	}
	c.close()
	return nil
}

func (c *NIC) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.shut, c.queue, c.marks = true, nil, nil
}

// Remove takes away what Cards put in place. A guest that runs speaks without it.
func (c *NIC) Remove() error {
	c.mu.Lock()
	c.shut = false
	c.mu.Unlock()
	return c.Pass()
}

// Announce does nothing: this network finds guests by itself.
func (c *NIC) Announce() error { return nil }

// HasOutput reports whether the guest has said something since the last call, or has then called when it has.
func (c *NIC) HasOutput(then func()) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	hasOutput := c.hasOutput
	c.hasOutput = false
	if !hasOutput {
		c.waiter = then
	}
	return hasOutput
}

// Tell has the host of the twin hear what clients ask.
func (c *NIC) Tell(t hypervisor.Tunnel) error {
	c.tells.Store(t != hypervisor.Tunnel{})
	return nil
}

// Hear needs no beginning: all hosts of this network hear it. Its end forgets what was heard.
func (c *NIC) Hear(t hypervisor.Tunnel) error {
	if t == (hypervisor.Tunnel{}) {
		c.host.network.mu.Lock()
		defer c.host.network.mu.Unlock()
		delete(c.host.network.asked, c.guest)
	}
	return nil
}

// mirrored notes a question, if another host is to hear it.
func (c *NIC) mirrored(question func(uint64)) {
	if !c.tells.Load() {
		return
	}
	n := c.host.network
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.asked == nil {
		n.asked = map[string]*questions{}
	}
	if n.asked[c.guest] == nil {
		n.asked[c.guest] = &questions{}
	}
	q := n.asked[c.guest]
	q.since = append(q.since, question)
}

// Forget forgets what was asked before the last call.
func (c *NIC) Forget() {
	c.host.network.mu.Lock()
	defer c.host.network.mu.Unlock()
	if q := c.host.network.asked[c.guest]; q != nil {
		q.before, q.since = q.since, nil
	}
}

// Alert is only noted: this network floods nothing.
func (c *NIC) Alert(on bool) error {
	c.host.network.alert.Store(on)
	return nil
}

// Alert reports whether the NIC of a twin was told last that its guest's host may be lost.
func (n *Network) Alert() bool { return n.alert.Load() }

// Repeat asks the rest again, and tells counts again.
func (c *NIC) Repeat(_ context.Context, said [][]byte) (questions int, err error) {
	d := c.host.running(c.guest)
	if d == nil {
		return 0, nil
	}
	n := c.host.network
	for _, count := range said {
		c.say(func() { n.again.Store(binary.LittleEndian.Uint64(count)) })
	}
	n.mu.Lock()
	q := n.asked[c.guest]
	delete(n.asked, c.guest)
	n.mu.Unlock()
	if q == nil {
		return 0, nil
	}
	all := append(q.before, q.since...)
	for _, question := range all {
		d.Serve(question)
	}
	n.repeated.Add(int64(len(all)))
	return len(all), nil
}

// Mirrored reports whether the host of a guest's twin has heard a question.
func (n *Network) Mirrored(guest string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.asked[guest] != nil
}

// Repeated returns how many questions were asked again because another host had heard them.
func (n *Network) Repeated() int64 { return n.repeated.Load() }

// Taken returns the newest count that went with the newest checkpoint; 0: none.
func (n *Network) Taken() uint64 { return n.taken.Load() }

// AnsweredAgain returns the newest count that left a host because it had come there with a checkpoint; 0: none.
func (n *Network) AnsweredAgain() uint64 { return n.again.Load() }

// NextLinkChange returns nil: the host does not tell of changes.
func (*Host) NextLinkChange() <-chan struct{} { return nil }
