package netprobe

import (
	"encoding/json"
	"math/rand/v2"
	"net/netip"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/xen/testbed/ethernet"
)

const (
	period  = 500 * time.Millisecond
	minute  = int(time.Minute / period)
	witness = model.NodeID(9)
)

var vlan10, vlan20 = NetworkID{"xenbr0", 10}, NetworkID{"xenbr0", 20}

// world is a switch with hosts on it. VM 1 is in VLAN 10 and VM 2 in VLAN 20. Both run on a, whose partner is b.
type world struct {
	t       require.TestingT
	a, b    *host
	hosts   []*host
	routers []ethernet.Router // in each VLAN
	loss    float64
	random  *rand.Rand
	drops   func(frame []byte) bool

	sent  []arrival
	calls int
}

type arrival struct {
	vlan  uint16
	frame []byte
}

// host is a Prober with its Wire.
type host struct {
	*Prober
	w        *world
	id       model.NodeID
	settings Pool
	attached []Network
	queue    []arrival

	mute, deaf        bool
	missingVLAN       uint16
	stalled, released bool
	flooded           bool
	bypassed          bool // at any time
}

// The kinds of third opinion.
var referees = map[string]func(*world){
	"neighbour": func(w *world) { w.routers = []ethernet.Router{1} },
	"witness": func(w *world) {
		for _, h := range w.hosts {
			h.attached[0].SharesManagement, h.attached[1].SharesManagement = true, true
		}
	},
	"third host": func(w *world) { w.add(VM{}) },
}

// newWorld returns one that has settled after some changes. Its routers have spoken once.
func newWorld(t require.TestingT, changes ...func(*world)) *world {
	w := &world{t: t, random: rand.New(rand.NewPCG(1, 1)), drops: func([]byte) bool { return false }}
	w.a, w.b = w.add(VM{Partner: 2, Redirectable: true}), w.add(VM{Partner: 1})
	for _, change := range changes {
		change(w)
	}
	for _, h := range w.hosts {
		h.Round(h.settings)
	}
	w.announce()
	w.run(minute)
	return w
}

func (w *world) add(vm VM) *host {
	h := &host{w: w, id: model.NodeID(len(w.hosts) + 1)}
	h.settings = Pool{Period: period, VMs: map[model.VMID]VM{1: vm, 2: vm}, Referees: model.Nodes(witness)}
	h.attached = []Network{{ID: vlan10, NICs: []NIC{{VM: 1}}, Uplinked: true}, {ID: vlan20, NICs: []NIC{{VM: 2}}, Uplinked: true}}
	for _, other := range w.hosts {
		other.settings.Heard, h.settings.Heard = other.settings.Heard.With(h.id), h.settings.Heard.With(other.id)
	}
	h.Prober = New(h.id, Key{0, byte(h.id)}, h)
	w.hosts = append(w.hosts, h)
	return h
}

func (h *host) restart() {
	key := h.key
	key[0]++
	h.Prober, h.queue = New(h.id, key, h), nil
	h.step()
}

func (h *host) cut(on bool) { h.mute, h.deaf = on, on }

func (w *world) announce() {
	for _, r := range w.routers {
		w.forward(10, r.Announcement())
		w.forward(20, r.Announcement())
	}
}

// forward returns a broadcast to its sender too, as a bond's other member does.
func (w *world) forward(vlan uint16, frame []byte) {
	if w.drops(frame) || w.random.Float64() < w.loss {
		return
	}
	for _, h := range w.hosts {
		if to := MAC(frame); (to == Broadcast || to == h.address()) && !h.deaf && h.missingVLAN != vlan {
			h.queue = append(h.queue, arrival{vlan, frame})
		}
	}
	for _, r := range w.routers {
		if answer := r.Answer(frame); answer != nil {
			w.forward(vlan, answer)
		}
	}
}

func (w *world) run(rounds int) {
	for range rounds {
		for _, h := range w.hosts {
			h.step()
		}
	}
}

func (h *host) step() {
	if h.stalled || h.released {
		return
	}
	plan := h.Round(h.settings)
	h.w.calls += plan.Compare.Len() + plan.Ping.Len()
	for _, other := range h.w.hosts {
		if !plan.Compare.Has(other.id) {
			continue
		}
		view, delivered := h.View(other.id)
		reply := &View{}
		if !other.released {
			other.take(h.id, view)
			reply, _ = other.View(h.id)
		}
		delivered()
		h.take(other.id, reply)
	}
	if plan.Ping.Has(witness) && !h.mute && !h.deaf {
		h.Pinged(witness)
	}
}

func (h *host) take(from model.NodeID, view *View) {
	text, err := json.Marshal(view)
	require.NoError(h.w.t, err)
	var decoded View
	require.NoError(h.w.t, json.Unmarshal(text, &decoded))
	h.Compare(from, &decoded)
	h.bypassed = h.bypassed || h.Bypass()
}

func (h *host) address() MAC                  { return MAC{0: 2, 5: byte(h.id)} }
func (h *host) Configure([]Guest, netip.Addr) {}
func (h *host) Networks() []Network           { return h.attached }
func (h *host) Close()                        {}

func (h *host) Send(id NetworkID, build func(MAC) []byte) {
	frame := build(h.address())
	h.w.sent = append(h.w.sent, arrival{id.VLAN, frame})
	if !h.mute && h.missingVLAN != id.VLAN {
		h.w.forward(id.VLAN, frame)
	}
}

func (h *host) Receive(deliver func(Arrival)) []NetworkID {
	queue := h.queue
	h.queue = nil
	if h.flooded {
		return []NetworkID{vlan10, vlan20}
	}
	for _, a := range queue {
		deliver(Arrival{Network: NetworkID{h.attached[0].ID.Bridge, a.vlan}, Frame: a.frame})
	}
	return nil
}

func (w *world) requireHealthy() {
	for _, h := range w.hosts {
		require.Empty(w.t, h.Findings(), "host %d", h.id)
		require.False(w.t, h.Bypass(), "host %d", h.id)
	}
}

func (w *world) requireNoAction() {
	for _, h := range w.hosts {
		require.False(w.t, h.bypassed, "host %d", h.id)
	}
}

// runHealthy demands that nothing is even reported.
func (w *world) runHealthy(rounds int) {
	for range rounds {
		w.run(1)
		w.requireHealthy()
	}
	w.requireNoAction()
}

func isProbe(frame []byte) bool {
	_, is := decodeProbe(frame)
	return is
}
