package snapshots

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/disk/snapstore"
)

var (
	errUnreachable = errors.New("the other host is unreachable")
	errBadBlock    = errors.New("the block is damaged on the other host")
)

// Holder is a snapstore.Holder over the network. It connects on demand, and belongs to one goroutine.
type Holder struct{ data, surveys stream }

// Holder returns a snapshot on another host. Unless that is reachable, every call fails at once.
func (s *transferService) Holder(ctx context.Context, host model.NodeID, id string, reachable bool) *Holder {
	over := func(dial dialer) stream {
		return stream{open: func() (net.Conn, error) {
			if !reachable {
				return nil, errUnreachable
			}
			conn, _, err := connect(ctx, dial, host, id)
			return conn, err
		}}
	}
	return &Holder{data: over(s.dial), surveys: over(s.dialSurvey)}
}

// ReadAt implements snapstore.Holder. It sends a digest that matches nothing, which earlier releases answer too.
func (h *Holder) ReadAt(disk int, block []byte, offset int64) error {
	var answer reply
	err := h.data.use(func(conn net.Conn) error {
		if err := send(conn, newQuery(snapstore.Span{Disk: disk, Offset: offset, Size: int64(len(block))})); err != nil {
			return err
		}
		if err := exchange(conn, digests{}, &answer); err != nil || !answer.Differs[0] {
			return err
		}
		_, err := io.ReadFull(conn, block)
		return err
	})
	if err == nil && !answer.Differs[0] {
		return errBadBlock
	}
	return err
}

// Survey implements snapstore.Holder.
func (h *Holder) Survey(span snapstore.Span) ([]snapstore.BlockSums, error) {
	blocks := make([]snapstore.BlockSums, span.Blocks())
	return blocks, h.surveys.use(func(conn net.Conn) error { return exchange(conn, newQuery(span), blocks) })
}

// Close ends the connections.
func (h *Holder) Close() {
	h.data.close()
	h.surveys.close()
}

// answerSurvey is answer for the stream of surveys.
func answerSurvey(s *snapstore.Snapshot, conn net.Conn, buffer []byte) error {
	q, err := receiveQuery(s, conn)
	if err != nil {
		return err
	}
	blocks, err := s.Survey(snapstore.Span{Disk: int(q.Disk), Offset: q.Offset, Size: int64(q.Size)}, buffer[:q.Size])
	if err != nil { // an answer would say that this host has no checksums
		return err
	}
	return send(conn, blocks)
}

func exchange(conn net.Conn, request, response any) error {
	if err := send(conn, request); err != nil {
		return err
	}
	return binary.Read(conn, binary.LittleEndian, response)
}

// stream is a connection that is used now and then.
type stream struct {
	open     func() (net.Conn, error)
	conn     net.Conn
	err      error // of the last attempt; it stands for a while, so that not every block waits for a host that has failed
	lastUsed time.Time
}

func (s *stream) use(do func(net.Conn) error) error {
	if time.Since(s.lastUsed) > stallTimeout/2 { // the holder ends an idle one
		s.close()
		s.conn, s.err = s.open()
		s.lastUsed = time.Now()
	}
	if s.err == nil {
		s.err = do(s.conn)
		s.lastUsed = time.Now()
	}
	return s.err
}

func (s *stream) close() {
	if s.conn != nil {
		_ = s.conn.Close() // it was only used to read
	}
}
