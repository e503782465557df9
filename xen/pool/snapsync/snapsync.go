// Package snapsync stores a snapshot on the host that takes it, and brings it to other hosts. It does not decide when.
//
//	holder                                  other host
//	  manifest ───────────────────────────► clones its own copy, while the guest goes on writing
//	  write intent since the instant ─────► finds the suspect extents
//	  compares ◄─────────────────────────── a digest of each chunk in them
//	  the chunks that differ ─────────────► overwrites them, and commits
//
// So the snapshot shares its blocks with the copy on both hosts, and little data crosses the network. A Holder brings single blocks
// and checksums for repairs. Any goroutine but the loop may use a Service.
//
// # One instant
//
// P is the primary, S the other home, and the rules are those of docs/dev/protocol.md.
//
// As for a backup, P saves each 64 KiB chunk before the guest first overwrites it, and waits until no failover can take the instant back.
// It then reflinks or copies 4 MiB of the live disk at a time, with the checksums, and replaces the chunks that have been saved. A chunk
// that is not saved by then cannot have been overwritten.
//
// A reflink reads nothing, so damage that nobody has noticed enters the snapshot together with the checksum that exposes it. A known bad
// block makes the snapshot fail, as does a closed copy that still lacks a sealed checkpoint or part of a restore.
//
// # The same on both hosts
//
// S clones its own copy later, while writes go on. The hosts then compare a digest of each chunk in the suspect extents (GMAC with a
// fresh random key), and S fetches those that differ. They skip what is a hole on both.
//
// All extents are suspect, unless both copies were in sync in one generation from the
// instant to the end of that clone, P's copy was not reopened, and no restore was pending. Then these are:
//
//   - those in P's write intent at any time since the instant;
//   - those in S's write intent at any time since its clone began;
//   - those for which S held writes when its clone began, and those that it could not read.
//
// That is enough, because an extent of the clone can differ in only two ways. If it lacks a write from before the instant, P had not yet
// removed that write's entry (R7), or S still held the write (R6). If it has a later write, S logged that first. Either S still had the
// entry during the clone, or it had removed it, which it does only after P has removed its own.
//
// So that few extents are suspect, P removes the entries that only linger before it takes the instant. Outside the suspect extents the
// snapshots are only as equal as the copies: unnoticed damage, or what a thin volume shows in discarded blocks, can differ.
//
// Where P cannot read a suspect piece, S keeps its own only if the VM has been off since the instant, and P's checksums match. A checksum
// alone is not enough, because all versions of a block that ends in its own CRC have the same one. A fetched block that another snapshot
// on S has at the same position is reflinked from there.
package snapsync

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/disk/snapstore"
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

// Service is one host's end.
type Service struct {
	store            *snapstore.Store
	inWindow         func(ctx context.Context, peer model.NodeID, bytes int64, transfer func() error) error
	dial, dialSurvey dialer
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

// New must be called before the node starts.
func New(c *cluster.Cluster, store *snapstore.Store) *Service {
	s := &Service{store: store, inWindow: c.InWindow}
	s.dial, s.dialSurvey = s.register(c, streamName, answer), s.register(c, surveyStreamName, answerSurvey)
	return s
}

func (s *Service) register(c *cluster.Cluster, name string, answer answerer) dialer {
	cluster.HandleStream(c, name, func(_ context.Context, _ model.NodeID, id *string, conn net.Conn) { s.serve(*id, conn, answer) })
	return func(ctx context.Context, to model.NodeID, id string) (net.Conn, error) {
		return cluster.OpenStream(ctx, c, to, name, &id)
	}
}

// Take stores an image as a snapshot.
func (s *Service) Take(ctx context.Context, image *volume.Image, m snapstore.Manifest, o snapstore.Options) error {
	s.newest.Store(m.Owner.VM, taken{m.ID, image.Tracker()})
	return s.store.Create(m, func(to []snapstore.Target) error { return snapstore.Copy(ctx, image, m.Disks, to, o) })
}

// Fetch stores a snapshot that another host has. local is this host's volume of the VM, or nil. After an error it can be repeated.
func (s *Service) Fetch(ctx context.Context, local *volume.Volume, id string, from model.NodeID, o snapstore.Options) error {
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
			r := &repair{conn: conn, asksForHoles: h.TellsHoles}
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

func (s *Service) withStream(ctx context.Context, to model.NodeID, id string, use func(*header, net.Conn) error) error {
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
	case h.Error != "":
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
func (s *Service) serve(id string, conn net.Conn, answer answerer) {
	extendDeadline(conn)
	snapshot, err := s.store.Open(id)
	if err != nil {
		_ = json.NewEncoder(conn).Encode(header{Error: err.Error()})
		return
	}
	defer snapshot.Close()
	h := header{Manifest: snapshot.Manifest, TellsHoles: true}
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
