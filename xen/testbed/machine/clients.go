package machine

import (
	"errors"
	"time"

	"holdfast/engine/model"
	"holdfast/sim/client"
	"holdfast/sim/guest"
	"holdfast/sim/random"
)

func (l *LAN) addClients(v *vm) error {
	spec := &v.spec
	if spec.Clients > 0 && (spec.Recorder == nil || spec.Rate < 1) {
		return errors.New("its clients need a recorder and a rate")
	}
	stream := random.New(l.seed, "clients "+spec.Name)
	for id := range spec.Clients {
		first, count, err := client.Share(spec.Service, spec.Clients, v.config.Keys, id)
		if err != nil {
			return err
		}
		c, err := client.New(client.Config{
			VM: v.config.VM, ID: uint32(id), Service: spec.Service, FirstKey: first, Keys: count,
			Period: time.Duration(spec.Clients) * time.Second / time.Duration(spec.Rate),
		}, stream.Derive(uint64(id)), spec.Recorder, l.Now())
		if err != nil {
			return err
		}
		v.clients, v.timers = append(v.clients, c), append(v.timers, nil)
	}
	return nil
}

// schedule sets a client's timer for what it wants to do next.
func (l *LAN) schedule(v *vm, id int) {
	c := v.clients[id]
	if v.timers[id] != nil {
		v.timers[id].Stop()
	}
	if c.NextWake() == model.Never {
		return
	}
	v.timers[id] = l.after(c.NextWake().Sub(l.Now()), func() {
		var out guest.Packet
		if c.Wake(l.Now(), &out) {
			l.toGuest(v, out)
		}
		l.schedule(v, id)
	})
}

// toClient takes a guest's packet from the switch to its client.
func (l *LAN) toClient(v *vm, p guest.Packet) {
	l.after(lanLatency, func() {
		var out guest.Packet
		if v.clients[p.Client].Deliver(l.Now(), &p, &out) {
			l.toGuest(v, out)
		}
		l.schedule(v, int(p.Client))
	})
}

func (l *LAN) eachClient(do func(v *vm, id int)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, v := range l.vms {
		for id := range v.clients {
			do(v, id)
		}
	}
}

// StartClients lets the clients of all VMs begin.
func (l *LAN) StartClients() { l.eachClient(l.schedule) }

// StopClients lets every client finish its operation and begin no other.
func (l *LAN) StopClients() { l.eachClient(func(v *vm, id int) { v.clients[id].Stop() }) }

// AbandonClients ends the operations under way with an unknown outcome. No recorder is called afterwards.
func (l *LAN) AbandonClients() { l.eachClient(func(v *vm, id int) { v.clients[id].Abandon() }) }

// ClientsIdle reports whether all clients have stopped.
func (l *LAN) ClientsIdle() bool {
	idle := true
	l.eachClient(func(v *vm, id int) { idle = idle && v.clients[id].Idle() })
	return idle
}

// FinalReads lets one client of each VM read everything once. The clients must be idle.
func (l *LAN) FinalReads() {
	l.eachClient(func(v *vm, id int) {
		if id == 0 {
			v.clients[id].FinalReads(l.Now(), v.config.Keys)
			l.schedule(v, id)
		}
	})
}

// Clients shows each client of a VM to a function, with the LAN's mutex held.
func (l *LAN) Clients(name string, look func(*client.Client)) {
	l.eachClient(func(v *vm, id int) {
		if v.spec.Name == name {
			look(v.clients[id])
		}
	})
}

// ClientStats returns the sum of the counts of a VM's clients.
func (l *LAN) ClientStats(name string) (sum client.Stats) {
	l.Clients(name, func(c *client.Client) { sum.Add(c.Stats()) })
	return sum
}
