package guestconsole

import (
	"io"
	"sync"

	"holdfast/xen/base/iolock"
	"holdfast/xen/hypervisor"
)

// maxBacklog is how many bytes of output may wait for one reader. One that falls further behind is disconnected, because waiting for it would
// hold up the guest.
const maxBacklog = 1 << 20

// serialPorts shares the serial port of each domain among all who have it open. Each gets all output, and each can type.
type serialPorts struct {
	opening iolock.Mutex // held while a port is opened or closed

	mu    sync.Mutex // of the maps and the backlogs
	ports map[hypervisor.Domain]*serialPort
}

type serialPort struct {
	domain  hypervisor.Domain
	device  io.ReadWriteCloser
	readers map[*serialReader]bool
}

// serialReader is one user's connection to a port.
type serialReader struct {
	all  *serialPorts
	port *serialPort
	wake chan struct{}

	backlog []byte
	ended   bool // nothing follows the backlog
}

// join adds a reader to a domain's port, which it opens if there is no other.
func (s *serialPorts) join(d hypervisor.Domain, open func() (io.ReadWriteCloser, error)) (io.ReadWriteCloser, error) {
	s.opening.Lock()
	defer s.opening.Unlock()
	s.mu.Lock()
	p := s.ports[d]
	s.mu.Unlock()
	if p == nil {
		device, err := open()
		if err != nil {
			return nil, err
		}
		p = &serialPort{domain: d, device: device, readers: map[*serialReader]bool{}}
		defer func() { go s.distribute(p) }() // once it has a reader
	}
	r := &serialReader{all: s, port: p, wake: make(chan struct{}, 1)}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ports == nil {
		s.ports = map[hypervisor.Domain]*serialPort{}
	}
	s.ports[d], p.readers[r] = p, true
	return r, nil
}

// distribute gives a port's output to its readers, until the device ends.
func (s *serialPorts) distribute(p *serialPort) {
	output := make([]byte, 4096)
	for {
		n, err := p.device.Read(output)
		s.mu.Lock()
		for r := range p.readers {
			if r.ended = r.ended || len(r.backlog)+n > maxBacklog; !r.ended {
				r.backlog = append(r.backlog, output[:n]...)
			}
			r.notify()
		}
		s.mu.Unlock()
		if err != nil {
			s.opening.Lock()
			defer s.opening.Unlock()
			s.close(p)
			return
		}
	}
}

// close ends a port and its readers, unless that has happened. The caller holds s.opening.
func (s *serialPorts) close(p *serialPort) {
	s.mu.Lock()
	open := s.ports[p.domain] == p
	if open {
		delete(s.ports, p.domain)
	}
	for r := range p.readers {
		r.ended = true
		r.notify()
	}
	s.mu.Unlock()
	if open {
		_ = p.device.Close() // nothing is buffered
	}
}

func (r *serialReader) notify() {
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

func (r *serialReader) Read(b []byte) (int, error) {
	for {
		r.all.mu.Lock()
		n, ended := copy(b, r.backlog), r.ended
		r.backlog = r.backlog[n:]
		r.all.mu.Unlock()
		switch {
		case n > 0 || len(b) == 0:
			return n, nil
		case ended:
			return 0, io.EOF
		}
		<-r.wake
	}
}

func (r *serialReader) Write(b []byte) (int, error) { return r.port.device.Write(b) }

func (r *serialReader) Close() error {
	s := r.all
	s.opening.Lock()
	defer s.opening.Unlock()
	s.mu.Lock()
	delete(r.port.readers, r)
	r.backlog, r.ended = nil, true
	r.notify()
	last := len(r.port.readers) == 0
	s.mu.Unlock()
	if last {
		s.close(r.port)
	}
	return nil
}
