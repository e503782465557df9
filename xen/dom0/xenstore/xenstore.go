// Package xenstore is a client of xenstored, the small tree in which a host's toolstack, its backends and its guests leave each
// other word. Watches tell when something below a path changes.
//
// The protocol is that of Xen's public header io/xs_wire.h. A message has a type, a number that its answer repeats, a
// transaction, and a body of at most 4 KiB.
package xenstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"holdfast/xen/base/nonblock"
	"holdfast/xen/dom0/hypercall"
)

var (
	// ErrMissing is wrapped when a path does not exist.
	ErrMissing = errors.New("there is nothing in xenstore")
	// ErrClosed is returned once the connection to xenstored is gone.
	ErrClosed = errors.New("xenstored does not answer: is it running?")
)

// sockets are where xenstored listens.
var sockets = []string{"/run/xenstored/socket", "/var/run/xenstored/socket"}

// DomainReleased is the path whose watch tells that some domain stopped, was suspended or is gone.
const DomainReleased = "@releaseDomain"

// The types of messages.
const (
	typeDirectory = 1
	typeRead      = 2
	typeWatch     = 4
	typeUnwatch   = 5
	typeWrite     = 11
	typeRemove    = 13
	typeEvent     = 15
	typeError     = 16
	typeResume    = 18

	headBytes = 16
	bodyBytes = 4096
)

// Store is a connection to xenstored. It is safe for concurrent use.
type Store struct {
	*connection
	timeout time.Duration // for each answer; 0: none
}

// connection is what a Store shares with those that WithTimeout derives from it.
type connection struct {
	conn net.Conn

	mu      sync.Mutex
	next    uint32
	waiting map[uint32]chan reply
	watches map[string]func(path string) // by token
	closed  bool
}

type reply struct {
	kind uint32
	body []byte
}

// Open connects to xenstored.
func Open() (*Store, error) {
	var failures []error
	for _, socket := range sockets {
		conn, err := net.Dial("unix", socket)
		if err == nil {
			return Use(conn), nil
		}
		failures = append(failures, err)
	}
	return nil, fmt.Errorf("%w (%w)", ErrClosed, errors.Join(failures...))
}

// Use speaks with xenstored over conn.
func Use(conn net.Conn) *Store {
	s := &Store{connection: &connection{conn: nonblock.Wrap(conn), waiting: map[uint32]chan reply{}, watches: map[string]func(string){}}}
	go s.receive()
	return s
}

// WithTimeout returns a Store on the same connection that waits only so long for each answer, and then fails with
// os.ErrDeadlineExceeded. xenstored still executes such a request, before all later ones, if it recovers.
func (s *Store) WithTimeout(timeout time.Duration) *Store {
	return &Store{connection: s.connection, timeout: timeout}
}

// Close ends the connection, and with it its watches.
func (s *Store) Close() error { return s.conn.Close() }

// receive hands answers to who waits for them, and calls watches.
func (s *Store) receive() {
	defer s.end()
	for {
		var head [headBytes]byte
		if _, err := io.ReadFull(s.conn, head[:]); err != nil {
			return
		}
		size := binary.LittleEndian.Uint32(head[12:])
		if size > bodyBytes {
			return
		}
		r := reply{binary.LittleEndian.Uint32(head[:]), make([]byte, size)}
		if _, err := io.ReadFull(s.conn, r.body); err != nil {
			return
		}
		if r.kind == typeEvent {
			s.changed(string(r.body))
			continue
		}
		s.mu.Lock()
		number := binary.LittleEndian.Uint32(head[4:])
		answer := s.waiting[number]
		delete(s.waiting, number)
		s.mu.Unlock()
		if answer != nil {
			answer <- r
		}
	}
}

func (s *Store) changed(body string) {
	path, rest, _ := strings.Cut(body, "\x00")
	s.mu.Lock()
	call := s.watches[strings.TrimSuffix(rest, "\x00")]
	s.mu.Unlock()
	if call != nil {
		call(path)
	}
}

func (s *Store) end() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	for number, answer := range s.waiting {
		close(answer)
		delete(s.waiting, number)
	}
}

// ask sends a message and waits for its answer.
func (s *Store) ask(kind uint32, body string) ([]byte, error) {
	answer := make(chan reply, 1)
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return nil, ErrClosed
	}
	s.next++
	message := make([]byte, headBytes, headBytes+len(body))
	binary.LittleEndian.PutUint32(message, kind)
	binary.LittleEndian.PutUint32(message[4:], s.next)
	binary.LittleEndian.PutUint32(message[12:], uint32(len(body)))
	s.waiting[s.next] = answer
	_, err := s.conn.Write(append(message, body...))
	s.mu.Unlock()
	if err != nil {
		return nil, fmt.Errorf("%w (%w)", ErrClosed, err)
	}
	r, err := s.await(answer)
	switch {
	case err != nil:
		return nil, err
	case r.kind != typeError:
		return r.body, nil
	case strings.TrimRight(string(r.body), "\x00") == "ENOENT":
		return nil, ErrMissing
	}
	return nil, errors.New(strings.TrimRight(string(r.body), "\x00"))
}

func (s *Store) await(answer <-chan reply) (reply, error) {
	var expired <-chan time.Time
	if s.timeout != 0 {
		expired = time.After(s.timeout)
	}
	select {
	case r, open := <-answer:
		if !open {
			return reply{}, ErrClosed
		}
		return r, nil
	case <-expired:
		return reply{}, os.ErrDeadlineExceeded
	}
}

func about(path string, err error) error {
	if err != nil {
		err = fmt.Errorf("xenstore %s: %w", path, err)
	}
	return err
}

// Read returns the value at a path. Errors wrap ErrMissing if there is none.
func (s *Store) Read(path string) (string, error) {
	value, err := s.ask(typeRead, path+"\x00")
	return string(value), about(path, err)
}

// Write sets the value at a path, and makes what leads there.
func (s *Store) Write(path, value string) error {
	_, err := s.ask(typeWrite, path+"\x00"+value)
	return about(path, err)
}

// Remove removes a path with all below. It need not exist.
func (s *Store) Remove(path string) error {
	_, err := s.ask(typeRemove, path+"\x00")
	if errors.Is(err, ErrMissing) {
		err = nil
	}
	return about(path, err)
}

// List returns the names below a path, none if it does not exist.
func (s *Store) List(path string) ([]string, error) {
	names, err := s.ask(typeDirectory, path+"\x00")
	if errors.Is(err, ErrMissing) || err == nil && len(names) == 0 {
		return nil, nil
	}
	return strings.Split(strings.TrimRight(string(names), "\x00"), "\x00"), about(path, err)
}

// Watch has call told of each change at or below a path, and once at the beginning. call must not wait, and not use the store.
// It returns what ends the watch.
func (s *Store) Watch(path string, call func(path string)) (end func() error, err error) {
	s.mu.Lock()
	s.next++
	token := strconv.FormatUint(uint64(s.next), 10)
	s.watches[token] = call
	s.mu.Unlock()
	end = func() error {
		_, err := s.ask(typeUnwatch, path+"\x00"+token+"\x00")
		s.mu.Lock()
		delete(s.watches, token)
		s.mu.Unlock()
		return about(path, err)
	}
	if _, err := s.ask(typeWatch, path+"\x00"+token+"\x00"); err != nil {
		s.mu.Lock()
		delete(s.watches, token)
		s.mu.Unlock()
		return nil, about(path, err)
	}
	return end, nil
}

// Resumed tells xenstored that a domain which had stopped goes on, so that it notices when that stops again.
func (s *Store) Resumed(d hypercall.Domain) error {
	_, err := s.ask(typeResume, strconv.Itoa(int(d))+"\x00")
	return about(fmt.Sprintf("domain %d", d), err)
}
