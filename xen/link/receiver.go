package link

import (
	"bufio"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"io"

	"holdfast/engine/model"
	"holdfast/xen/turns"
)

// receiver takes the messages of one connection.
type receiver struct {
	n       *Net
	link    model.Link
	from    model.NodeID
	conn    *tls.Conn
	largest uint32

	in     *bufio.Reader
	reader turns.Reader
	over   chan struct{} // closed when nothing comes any more
}

func (n *Net) receive(link model.Link, from model.NodeID, conn *tls.Conn, largest uint32) {
	defer conn.Close()
	r := &receiver{n: n, link: link, from: from, conn: conn, largest: largest, in: bufio.NewReaderSize(conn, 16<<10), over: make(chan struct{})}
	defer n.cfg.Readers.Add(func() { r.reader.Relieve(func() { r.read(patience) }) })()
	go r.read(0)
	select {
	case <-r.over:
	case <-n.ctx.Done(): // the reader may be held up, and a daemon that ends does not wait for that
	}
}

// patience is how many messages do not count as alone after one has held up its reader.
const patience = 64

// read takes messages until there are no more, or somebody else reads.
func (r *receiver) read(together int) {
	for {
		m, ok := r.next()
		if !ok {
			close(r.over)
			return
		}
		alone := together == 0 && r.in.Buffered() == 0 && below(r.conn).quiet()
		if together = max(0, together-1); !alone {
			r.n.cfg.Message(r.link, m, false)
		} else if !r.reader.Do(func() { r.n.cfg.Message(r.link, m, true) }) {
			return
		}
	}
}

// next returns the next message; ok is false if there is none, or what comes is none.
func (r *receiver) next() (m *model.Message, ok bool) {
	log := r.n.cfg.Log
	var head [4]byte
	if _, err := io.ReadFull(r.in, head[:]); err != nil {
		return nil, false
	}
	size := binary.LittleEndian.Uint32(head[:])
	if size > r.largest {
		log.Warn("a message is too large", "from", r.from, "bytes", size)
		return nil, false
	}
	message, err := readMessage(r.in, int(size))
	if err != nil && !errors.Is(err, ErrMessage) {
		return nil, false
	}
	if err != nil || message.From != r.from || message.To != r.n.cfg.Self {
		log.Warn("a message cannot be read", "from", r.from, "reason", err, "sender", message.From, "receiver", message.To)
		return nil, false
	}
	return &message, true
}

// longestHead is more than all fields but the data take.
const longestHead = 512

// readMessage reads one of a size. Its data get a buffer of their own, which suits later ones.
func readMessage(in *bufio.Reader, size int) (m model.Message, err error) {
	beginning, err := in.Peek(min(size, longestHead))
	if err != nil {
		return m, err
	}
	field, data, apart := findData(beginning, size)
	if !apart {
		b := make([]byte, size)
		if _, err := io.ReadFull(in, b); err != nil {
			return m, err
		}
		return Decode(b)
	}
	if m, err = Decode(beginning[:field]); err != nil {
		return m, err
	}
	_, _ = in.Discard(data) // they were seen
	m.Data = buffer(size - data)
	_, err = io.ReadFull(in, m.Data)
	return m, err
}
