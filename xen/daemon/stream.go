package daemon

import (
	"bytes"
	"fmt"
	"io"
	"net"

	"holdfast/engine/model"
	"holdfast/xen/replica"
)

// stream takes a connection that carries a guest's state.
func (d *Daemon) stream(from model.NodeID, conn net.Conn) {
	defer conn.Close()
	peeked := &peekedConn{Conn: conn}
	err := d.checkSender(from, peeked)
	if err == nil {
		peeked.rewind()
		err = d.receive(peeked)
	}
	if err != nil && d.ctx.Err() == nil {
		d.log.Debug("the connection of a copy ended", "from", from, "reason", err)
	}
}

// checkSender reads which VM a stream is about, and fails unless it comes from that VM's primary. The session in its
// header is no secret, so it does not prove that.
func (d *Daemon) checkSender(from model.NodeID, conn net.Conn) error {
	hello, err := replica.ReadHello(conn)
	if err != nil {
		return err
	}
	var primary model.NodeID
	if err := d.inLoop(func() { primary = d.node.Pool().VM(hello.VM).Primary }); err != nil {
		return err
	}
	if from != primary {
		return fmt.Errorf("member %d is not the primary of VM %d", from, hello.VM)
	}
	return nil
}

// peekedConn is a connection whose beginning can be read twice.
type peekedConn struct {
	net.Conn
	head    bytes.Buffer
	rewound bool
}

// rewind makes Read begin again with the first byte. It may be called once.
func (c *peekedConn) rewind() { c.rewound = true }

func (c *peekedConn) Read(b []byte) (int, error) {
	switch {
	case !c.rewound:
		return io.TeeReader(c.Conn, &c.head).Read(b)
	case c.head.Len() > 0:
		return c.head.Read(b)
	}
	return c.Conn.Read(b)
}
