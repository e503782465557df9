package ftbench

import (
	"context"
	"sync"

	"holdfast/xen/hypervisor"
)

// plug is a guest's NIC. Its marks form a FIFO. A packet is a channel with room for one value, which it gets when the packet leaves.
type plug struct {
	mu        sync.Mutex
	passes    bool
	shut      bool
	queue     []chan<- struct{}
	marks     []int // packets before each
	hasOutput bool
	waiter    func() // of Spoke
}

func (p *plug) send(packet chan<- struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.hasOutput = true; p.waiter != nil {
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
	p.queue = p.queue[n:]
	for i := range p.marks {
		p.marks[i] -= n
	}
}

func (p *plug) update(change func()) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	change()
	return nil
}

func (p *plug) Hold() error   { return p.update(func() { p.passes, p.marks = false, nil }) }
func (p *plug) Marks() int    { return 2 }
func (p *plug) Drop() error   { return p.update(func() { p.passes, p.queue, p.marks = false, nil, nil }) }
func (p *plug) Shut() error   { return p.update(func() { p.shut, p.queue, p.marks = true, nil, nil }) }
func (p *plug) Remove() error { return p.Pass() }

func (p *plug) Mark() error {
	return p.update(func() {
		if !p.passes {
			p.marks = append(p.marks, len(p.queue))
		}
	})
}

func (p *plug) Release() error {
	return p.update(func() {
		if len(p.marks) > 0 {
			p.release(p.marks[0])
			p.marks = p.marks[1:]
		}
	})
}

func (p *plug) Pass() error {
	return p.update(func() {
		p.passes, p.marks = true, nil
		p.release(len(p.queue))
	})
}

func (p *plug) HasOutput(then func()) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	hasOutput := p.hasOutput
	if p.hasOutput = false; !hasOutput {
		p.waiter = then
	}
	return hasOutput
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
