package guestconsole

import (
	"context"
	"io"

	"holdfast/engine/model"
	"holdfast/xen/core/node"
	"holdfast/xen/hypervisor"
)

// maxHeld is how many bytes of one connection wait for the same checkpoint. Further output stays with its source meanwhile: in the
// backlog of a serial port, or in the VNC server, which merges it.
const maxHeld = 256 << 10

// heldConsole is a console whose output is subject to output commit (R1). Input passes at once.
type heldConsole struct {
	io.ReadWriteCloser
	// awaitCommit returns nil once no failover can undo what the guest has done before the call.
	awaitCommit func() error
	cancel      context.CancelFunc // ends awaitCommit

	buffer    []byte
	committed []byte // the part of buffer that Read has yet to return
	err       error  // what Read returns after that
}

// holdOutput returns a console of a domain, with its output held back like the guest's packets.
func (s *Service) holdOutput(ctx context.Context, conn io.ReadWriteCloser, id model.VMID, domain hypervisor.Domain) io.ReadWriteCloser {
	ctx, cancel := context.WithCancel(ctx)
	return &heldConsole{
		ReadWriteCloser: conn,
		awaitCommit:     func() error { return s.awaitCommit(ctx, id, domain) },
		cancel:          cancel,
		buffer:          make([]byte, maxHeld),
	}
}

func (c *heldConsole) Read(b []byte) (int, error) {
	if len(c.committed) == 0 && c.err == nil {
		c.committed, c.err = c.readCommitted()
	}
	if len(c.committed) == 0 {
		return 0, c.err
	}
	n := copy(b, c.committed)
	c.committed = c.committed[n:]
	return n, nil
}

// readCommitted takes the output that is there, and returns it once it is committed.
func (c *heldConsole) readCommitted() ([]byte, error) {
	n, readErr := c.ReadWriteCloser.Read(c.buffer)
	if n == 0 {
		return nil, readErr
	}
	if err := c.awaitCommit(); err != nil {
		return nil, err
	}
	return c.buffer[:n], readErr
}

func (c *heldConsole) Close() error {
	c.cancel()
	return c.ReadWriteCloser.Close()
}

// awaitCommit waits until a packet that the domain sent now would leave, and asks for a checkpoint. It returns io.EOF if the domain
// ends before that. Below level ft it does not wait, because a failover is a reboot there.
func (s *Service) awaitCommit(ctx context.Context, id model.VMID, domain hypervisor.Domain) error {
	n := s.cfg.Node
	for {
		var level model.Level
		var committed <-chan error
		err := n.Do(func() {
			level = n.Pool().VM(id).Level
			if v := s.cfg.Guests.Find(id); level == model.LevelFT && v != nil && v.State().Domain == domain {
				committed = v.AwaitCommit()
			}
		})
		if err != nil || level != model.LevelFT {
			return err
		}
		if committed == nil {
			return io.EOF
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case err := <-committed:
			if err == nil {
				return nil
			}
		}
		// The guest's packets were dropped, and their senders repeat them. Nobody repeats console output, so it waits for the next commit.
		n.Sleep(node.PollInterval)
	}
}
