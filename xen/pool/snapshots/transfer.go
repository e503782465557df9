package snapshots

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/disk/snapstore"
	"holdfast/xen/member/link"
	"holdfast/xen/pool/cluster"
	"holdfast/xen/vm/volume"
)

const (
	// streamName is the stream whose argument is a snapshot's ID. The holder sends a header, and then answers queries.
	streamName = "snapshots.read"
	// surveyStreamName is like it, but the answer to a query is the snapstore.BlockSums of each block.
	surveyStreamName = "snapshots.survey"
	// stallTimeout is how long either end waits for the other.
	stallTimeout = time.Minute
)

// header is sent as JSON, without a line end.
type header struct {
	Error    string             `json:"error,omitempty"`
	Manifest snapstore.Manifest `json:"manifest"`
	Intent   *volume.Intent     `json:"intent,omitempty"`
	// TellsHoles says that the holder answers a query without a size.
	TellsHoles bool `json:"tellsHoles,omitempty"`
}

// transferService is one host's end.
type transferService struct {
	store            *snapstore.Store
	inWindow         func(ctx context.Context, peer model.NodeID, bytes int64, transfer func() error) error
	dial, dialSurvey dialer
	renewAfter       int64    // 0: link.RenewAfter
	newest           sync.Map // taken, by model.VMID
}

// dialer opens a stream for a snapshot.
type dialer func(ctx context.Context, to model.NodeID, id string) (net.Conn, error)

// answerer answers one query on such a stream. buffer has room for a piece.
type answerer func(s *snapstore.Snapshot, conn net.Conn, buffer []byte) error

// taken is a snapshot that this daemon took.
type taken struct {
	id      string
	tracker *volume.Tracker
}

// newTransferService must be called before the node starts.
func newTransferService(c *cluster.Cluster, store *snapstore.Store) *transferService {
	s := &transferService{store: store, inWindow: c.InWindow}
	s.dial, s.dialSurvey = s.register(c, streamName, answer), s.register(c, surveyStreamName, answerSurvey)
	return s
}

func (s *transferService) register(c *cluster.Cluster, name string, answer answerer) dialer {
	cluster.HandleStream(c, name, func(_ context.Context, _ model.NodeID, id *string, conn net.Conn) { s.serve(*id, conn, answer) })
	return func(ctx context.Context, to model.NodeID, id string) (net.Conn, error) {
		return cluster.OpenStream(ctx, c, to, name, &id)
	}
}

// Take stores an image as a snapshot.
func (s *transferService) Take(ctx context.Context, image *volume.Image, m snapstore.Manifest, o snapstore.Options) error {
	s.newest.Store(m.Owner.VM, taken{m.ID, image.Tracker()})
	return s.store.Take(ctx, m, image, o)
}

// Fetch stores a snapshot that another host has. local is this host's volume of the VM, or nil. After an error it can be repeated.
func (s *transferService) Fetch(ctx context.Context, local *volume.Volume, id string, from model.NodeID, o snapstore.Options) error {
	var m snapstore.Manifest
	if err := s.withStream(ctx, from, id, func(h *header, _ net.Conn) error {
		m = h.Manifest
		return nil
	}); err != nil {
		return err
	}
	return s.store.Create(m, func(to []snapstore.Target) (err error) {
		var basis *volume.Basis
		if local != nil {
			basis, err = local.OpenBasis(ctx, m.Disks)
		}
		if basis != nil {
			err = errors.Join(snapstore.Copy(ctx, basis, m.Disks, to, half(o, 0)), basis.Close())
			o = half(o, 50)
		}
		if err != nil {
			return err
		}
		return s.withStream(ctx, from, id, func(h *header, conn net.Conn) error { // only now does its intent cover the time of the clone
			r := &repair{conn: conn, asksForHoles: h.TellsHoles, renewAfter: cmp.Or(s.renewAfter, link.RenewAfter)}
			defer func() { _ = r.conn.Close() }()
			r.reconnect = func() (net.Conn, error) {
				conn, _, err := connect(ctx, s.dial, from, id)
				return conn, err
			}
			r.inWindow = func(bytes int64, transfer func() error) error { return s.inWindow(ctx, from, bytes, transfer) }
			if basis != nil {
				r.suspect = basis.Suspects(h.Intent)
			}
			if basis != nil && !m.Running && basis.ClosedSince(m.Gen) {
				r.original = s.Holder(ctx, from, id, true)
				defer r.original.Close()
			}
			return s.store.Share(&m, to, func(to []snapstore.Target) error { return snapstore.Copy(ctx, r, m.Disks, to, o) })
		})
	})
}

// half returns the options for half of the work, which begins at a percentage.
func half(o snapstore.Options, begin uint32) snapstore.Options {
	if whole := o.Progress; whole != nil {
		o.Progress = func(percent uint32) { whole(begin + percent/2) }
	}
	return o
}

func (s *transferService) withStream(ctx context.Context, to model.NodeID, id string, use func(*header, net.Conn) error) error {
	conn, h, err := connect(ctx, s.dial, to, id)
	if err != nil {
		return err
	}
	defer conn.Close()
	return use(h, conn)
}

// connect opens a stream that ends with ctx at the latest, and reads its header.
func connect(ctx context.Context, dial dialer, to model.NodeID, id string) (net.Conn, *header, error) {
	raw, err := dial(ctx, to, id)
	if err != nil {
		return nil, nil, err
	}
	conn := boundConn{raw, context.AfterFunc(ctx, func() { _ = raw.Close() })}
	var h header
	extendDeadline(conn)
	switch err = json.NewDecoder(conn).Decode(&h); {
	case err != nil:
		err = fmt.Errorf("the other host did not describe the snapshot: %w", err)
	case h.Error != "" && len(h.Manifest.Lost) == 0: // see serve
		err = fmt.Errorf("the other host cannot open the snapshot: %s", h.Error)
	default:
		return conn, &h, nil
	}
	_ = conn.Close()
	return nil, nil, err
}

// boundConn is a connection that a context closes.
type boundConn struct {
	net.Conn
	unbind func() bool
}

func (c boundConn) Close() error {
	c.unbind()
	return c.Conn.Close()
}

// serve is the holder's end of a stream. The other end reports its failures.
func (s *transferService) serve(id string, conn net.Conn, answer answerer) {
	extendDeadline(conn)
	snapshot, err := s.store.Open(id)
	if err != nil {
		_ = json.NewEncoder(conn).Encode(header{Error: err.Error()})
		return
	}
	defer snapshot.Close()
	h := header{Manifest: snapshot.Manifest, TellsHoles: true}
	if len(h.Manifest.Lost) > 0 { // efa71654 would drop that list, and pass the zeros off as data. Only it heeds this error.
		h.Error = "it has lost sectors, which only an upgraded host can record"
	}
	if newest, found := s.newest.Load(snapshot.Owner.VM); found && newest.(taken).id == id {
		h.Intent = newest.(taken).tracker.Intent()
	}
	text, err := json.Marshal(h)
	if err == nil {
		_, err = conn.Write(text)
	}
	buffer := make([]byte, snapstore.PieceBytes)
	for err == nil {
		err = answer(snapshot, conn, buffer)
	}
}

// extendDeadline fails only on a closed connection, as the next read or write does too.
func extendDeadline(conn net.Conn) { _ = conn.SetDeadline(time.Now().Add(stallTimeout)) }
