package cluster

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"holdfast/engine/model"
)

// SendData and ReceiveData pass bulk data and then an answer through a stream, to a member that passes the data on to its caller.
//
//	sender ──► length, data ──► receiver ──► caller      the sender waits for one byte after each frame, so a caller may stall
//	sender ──► 0, length, answer ──► receiver
const maxFrame = 1 << 20

// SendData sends what produce writes, and the answer that it returns, of at most 1 MiB. After an error it has nobody to tell, and the
// receiver misses the answer.
func SendData(conn net.Conn, produce func(to io.Writer) (answer []byte, err error)) {
	to := bufio.NewWriterSize(frameWriter{conn}, maxFrame)
	if answer, err := produce(to); err == nil && to.Flush() == nil && writeFrame(conn, nil) == nil {
		_ = writeFrame(conn, answer)
	}
}

// ReceiveData is the other side of SendData. It gives up when ctx ends or the sender is lost, and closes the connection in any case.
func (c *Cluster) ReceiveData(ctx context.Context, sender model.NodeID, conn net.Conn, to io.Writer) (answer []byte, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	go c.cancelWhenLost(ctx, cancel, sender)
	buffer := make([]byte, maxFrame)
	for {
		data, err := readFrame(conn, buffer)
		if err != nil {
			return nil, err
		}
		if len(data) == 0 {
			return readFrame(conn, buffer)
		}
		if _, err := to.Write(data); err != nil {
			return nil, err
		}
		if _, err := conn.Write([]byte{0}); err != nil {
			return nil, err
		}
	}
}

// cancelWhenLost ends a transfer from a host that has failed. A connection on which this member only reads does not show that.
func (c *Cluster) cancelWhenLost(ctx context.Context, cancel context.CancelFunc, host model.NodeID) {
	defer cancel()
	for {
		select {
		case <-time.After(time.Second):
		case <-ctx.Done():
			return
		}
		var heard model.NodeSet
		if c.node.Do(func() { heard, _ = c.node.Reach() }) != nil || !heard.Has(host) {
			return
		}
	}
}

// frameWriter sends data, and waits until the other member has passed it on.
type frameWriter struct{ conn net.Conn }

func (w frameWriter) Write(b []byte) (n int, err error) {
	for frame := range slices.Chunk(b, maxFrame) {
		if err := writeFrame(w.conn, frame); err != nil {
			return n, err
		}
		if _, err := io.ReadFull(w.conn, make([]byte, 1)); err != nil {
			return n, err
		}
		n += len(frame)
	}
	return n, nil
}

func writeFrame(to io.Writer, data []byte) error {
	frame := net.Buffers{binary.BigEndian.AppendUint32(nil, uint32(len(data))), data}
	_, err := frame.WriteTo(to)
	return err
}

func readFrame(from io.Reader, buffer []byte) ([]byte, error) {
	var length uint32
	if err := binary.Read(from, binary.BigEndian, &length); err != nil {
		return nil, err
	}
	if int(length) > len(buffer) {
		return nil, fmt.Errorf("a frame has %d bytes", length)
	}
	_, err := io.ReadFull(from, buffer[:length])
	return buffer[:length], err
}
