package guestagent

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"sync"
	"time"
)

const (
	// delimiter is no byte of any JSON text. It resets the agent's parser, and precedes its reply to guest-sync-delimited.
	delimiter = 0xff
	// maxReply bounds a line, and maxReceived all that one session reads.
	maxReply, maxReceived = 256 << 10, 4 << 20
)

var (
	errSilent  = errors.New("the guest agent does not answer")
	errRefused = errors.New("the guest agent has refused")
)

// session is one use of the port. A serial line has no connections, so it may hold the rest of any earlier request or reply.
type session struct {
	port  io.ReadWriteCloser
	lines *bufio.Scanner
	// close ends it, also from another goroutine. outliveContext keeps the context of connect from doing that.
	close          func()
	outliveContext func() bool
}

// connect waits for the port, and then until the agent has answered a request of this session.
func (a *Agent) connect(ctx context.Context) (*session, error) {
	select {
	case a.turn <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	port, err := a.open()
	if err != nil {
		<-a.turn
		return nil, fmt.Errorf("open the port of the guest agent: %w", err)
	}
	s := &session{port: port, lines: bufio.NewScanner(io.LimitReader(port, maxReceived))}
	s.lines.Buffer(nil, maxReply)
	closePort := sync.OnceFunc(func() {
		_ = port.Close() // nothing is left to be written
		<-a.turn
	})
	s.outliveContext = context.AfterFunc(ctx, closePort)
	s.close = func() {
		s.outliveContext()
		closePort()
	}
	if err := s.synchronize(); err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

func (s *session) synchronize() error {
	id := rand.Int64N(1 << 52) // a number that no earlier reply has, and that any parser reads exactly
	request := fmt.Appendf([]byte{delimiter}, `{"execute":"guest-sync-delimited","arguments":{"id":%d}}`, id)
	return s.exchange(checkTime, request, func(line []byte) bool {
		var reply struct{ Return int64 }
		return json.Unmarshal(line[bytes.LastIndexByte(line, delimiter)+1:], &reply) == nil && reply.Return == id
	})
}

// call runs a command without arguments. The text of an error is dropped, because it comes from the guest.
func (s *session) call(limit time.Duration, command string, result any) error {
	var reply struct{ Return json.RawMessage }
	err := s.exchange(limit, fmt.Appendf(nil, `{"execute":%q}`, command), func(line []byte) bool { return json.Unmarshal(line, &reply) == nil })
	if err == nil && json.Unmarshal(reply.Return, result) != nil {
		return fmt.Errorf("%w %s", errRefused, command)
	}
	return err
}

// exchange sends a request, and reads lines until one is its reply. After an error the session is of no more use.
func (s *session) exchange(limit time.Duration, request []byte, isReply func(line []byte) bool) error {
	defer time.AfterFunc(limit, s.close).Stop()
	if _, err := s.port.Write(append(request, '\n')); err != nil {
		return errSilent
	}
	for s.lines.Scan() {
		if isReply(s.lines.Bytes()) {
			return nil
		}
	}
	return errSilent
}
