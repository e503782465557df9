package guest

import (
	"net"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/runner"
	"holdfast/xen/api"
	"holdfast/xen/vm/checkpoint"
	"holdfast/xen/vm/checkpoint/replica"
	"holdfast/xen/vm/recovery"
	"holdfast/xen/vm/volume"
)

// Send performs an EffectSend. A checkpoint's message follows its data, and a write's message carries it.
func (h *Host) Send(e *model.Effect) {
	m := &e.Message
	v := h.vms[m.VM]
	switch {
	case v != nil && v.instance != nil && m.Kind == model.MsgCheckpoint:
		v.instance.source.Announce(e.Link, m)
	case v != nil && v.volume != nil && v.volume.Send(e.Link, m):
	case v != nil && h.cfg.KernelAnswers && m.Kind == model.MsgBarrier && v.port.AskKernel(e.Link, m, h.cfg.Links.Send):
	default:
		h.cfg.Issuer.AddTickets(e.Link, m)
		volume.AnnounceDiscards(m)
		h.cfg.Links.Send(e.Link, m, h.cfg.Node.Inline())
		if v != nil && m.Kind == model.MsgAck {
			v.env.At(api.StageAcknowledged)
		}
		if v != nil && m.Kind == model.MsgShipPoint {
			v.env.At(api.StagePointSent)
		}
	}
}

// Receive gives the engine a message from a link, and the volume the data that came with it.
func (h *Host) Receive(l model.Link, m *model.Message) {
	if v := h.vms[m.VM]; v != nil && v.drops(m.Kind) {
		return
	}
	if v := h.vms[m.VM]; m.Kind == model.MsgCheckpoint && (v == nil || v.twin == nil || !v.twin.standby.Arrived(m)) {
		return // it is a repetition, and the checkpoint is still on its way
	}
	if v := h.Get(m.VM); v != nil && v.volume != nil {
		if recovery.IsEntry(m.Kind) && !v.volume.ReceiveEntry(m) {
			return // the engine of the sender repeats it
		}
		if m.Kind == model.MsgResync && !v.volume.AcceptsResync() {
			return // this too
		}
		v.volume.Receive(m)
		v.stageOfMessage(m)
	}
	if v := h.vms[m.VM]; v != nil && m.Kind == model.MsgAck {
		v.port.Acknowledged(m)
	}
	h.cfg.Node.CheckIncarnation(m)
	h.cfg.Node.Step(&model.Event{Kind: model.EventMessage, Link: l, Message: *m})
}

// ServeStream receives a guest's state from a connection, and closes it. It is not for the loop.
func (h *Host) ServeStream(from model.NodeID, conn net.Conn) {
	defer conn.Close()
	if n, err := h.cfg.Node, h.serveStream(from, conn); err != nil && n.Context().Err() == nil {
		n.Log().Debug("a checkpoint stream has ended", "from", from, "reason", err)
	}
}

func (h *Host) serveStream(from model.NodeID, conn net.Conn) error {
	hello, err := replica.ReadHello(conn)
	if err != nil {
		return err
	}
	var stream *checkpoint.Stream
	var refused error
	if err := h.cfg.Node.Do(func() { stream, refused = h.admit(from, hello) }); err != nil {
		return err
	}
	if refused != nil {
		return refused
	}
	return stream.Serve(conn)
}

// admit returns the stream for a connection that may write to a VM's twin, and has the twin created if there is none.
func (h *Host) admit(from model.NodeID, hello replica.Hello) (*checkpoint.Stream, error) {
	n, v := h.cfg.Node, h.Get(hello.VM)
	if v == nil || v.cut {
		return nil, runner.ErrNotFollowed
	}
	here := runner.Standby{Primary: v.env.Config().Primary, Follows: n.Follows(hello.VM), Running: v.instance != nil}
	if err := here.Check(from, runner.StreamID{Session: hello.Session, Copy: hello.Copy}); err != nil {
		return nil, err
	}
	if v.twin == nil {
		if h.departing || !h.cfg.Described() || time.Now().Before(v.twinFailure.retryAt) {
			return nil, runner.ErrNotFollowed
		}
		v.createTwin()
	}
	if stream := v.twin.standby.Admit(hello); stream != nil {
		return stream, nil
	}
	return nil, runner.ErrNotFollowed
}
