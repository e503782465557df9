package ftbench

import (
	"context"
	"sync"

	"holdfast/xen/hypervisor"
)

// plug is a guest's NIC. Like sch_plug it has one mark, and a new mark replaces one that was not released. A packet is a channel with
// room for one value, which it gets when the packet leaves.
type plug struct {
	mu     sync.Mutex
	passes bool
	shut   bool
	queue  []chan<- struct{}
	mark   int // packets before it
	spoke  bool
	waiter func() // of Spoke
}

func (p *plug) send(packet chan<- struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.spoke = true; p.waiter != nil {
		go p.waiter()
		p.waiter = nil
	}
	switch {
	case p.shut:
	case p.passes:
		packet <- struct{}{}
	default:
		p.queue = append(p.queue, packet)
	}
}

// release lets the first n packets go. mu is held.
func (p *plug) release(n int) {
	for _, packet := range p.queue[:n] {
		packet <- struct{}{}
	}
	p.queue, p.mark = p.queue[n:], 0
}

func (p *plug) update(change func()) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	change()
	return nil
}

func (p *plug) Hold() error    { return p.update(func() { p.passes, p.mark = false, len(p.queue) }) }
func (p *plug) Mark() error    { return p.update(func() { p.mark = len(p.queue) }) }
func (p *plug) Release() error { return p.update(func() { p.release(p.mark) }) }
func (p *plug) Drop() error    { return p.update(func() { p.passes, p.queue, p.mark = false, nil, 0 }) }
func (p *plug) Shut() error    { return p.update(func() { p.shut, p.queue, p.mark = true, nil, 0 }) }
func (p *plug) Remove() error  { return p.Pass() }

func (p *plug) Pass() error {
	return p.update(func() {
		p.passes = true
		p.release(len(p.queue))
	})
}

func (p *plug) Spoke(then func()) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	spoke := p.spoke
	if p.spoke = false; !spoke {
		p.waiter = then
	}
	return spoke
}

// Tunnels and packet mirroring are the kernel's work, and are not measured.

func (p *plug) Announce() error                               { return nil }
func (p *plug) Lead(hypervisor.Tunnel) error                  { return nil }
func (p *plug) Back() error                                   { return nil }
func (p *plug) Tell(hypervisor.Tunnel) error                  { return nil }
func (p *plug) Hear(hypervisor.Tunnel) error                  { return nil }
func (p *plug) Forget()                                       {}
func (p *plug) Said() [][]byte                                { return nil }
func (p *plug) Alert(bool) error                              { return nil }
func (p *plug) Repeat(context.Context, [][]byte) (int, error) { return 0, nil }
