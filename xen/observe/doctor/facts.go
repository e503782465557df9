package doctor

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"sync"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/core/events"
	"holdfast/xen/core/node"
	"holdfast/xen/pool/cluster"
)

// facts are what only a member itself can find out. They travel between members as JSON, to which later releases add fields. A
// field named Error says why its neighbours are missing.
type facts struct {
	// Simulated means that the member has no machine of its own, so there is nothing about NICs, memory and storage.
	Simulated bool    `json:"simulated,omitempty"`
	Paths     []path  `json:"paths,omitempty"`
	Memory    memory  `json:"memory,omitzero"`
	Storage   storage `json:"storage,omitzero"`
	OldNBD    bool    `json:"oldNBD,omitempty"`   // see System
	GuestMTU  int     `json:"guestMTU,omitempty"` // see readGuestMTU; 0: not known

	SlowLACP   []string `json:"slowLACP,omitempty"`   // see readSlowLACP
	TSCScaling *bool    `json:"tscScaling,omitempty"` // see readTSCScaling

	Qualification Qualification `json:"qualification,omitzero"`
}

// path is the way to another member over one link.
type path struct {
	Peer string `json:"peer"`
	Link string `json:"link"`
	Up   bool   `json:"up"` // heartbeats arrive both ways

	RoundTrip time.Duration `json:"roundTrip,omitempty"`
	PingError string        `json:"pingError,omitempty"` // of a small request
	// FullSizeError is that of a request that fills several packets. Stalled means that it timed out.
	FullSizeError string `json:"fullSizeError,omitempty"`
	Stalled       bool   `json:"stalled,omitempty"`

	Interface netInterface `json:"interface,omitzero"`
}

// fullSize is the padding that makes TCP send segments of the largest size. TLS starts with small records, and needs this much to
// reach one that is larger than a jumbo frame.
const fullSize = 64 << 10

// target is a path that is yet to be probed.
type target struct {
	path
	peer     model.NodeID
	link     model.Link
	from, to netip.Addr
}

// gather collects this member's facts. One that takes too long is left out, and the others are kept.
func (c *Checker) gather(within time.Duration) (*facts, error) {
	n, err := c.node.Snapshot()
	if err != nil {
		return nil, err
	}
	targets, places := targetsOf(n), c.places(n)
	ctx, cancel := context.WithTimeout(c.node.Context(), within)
	defer cancel()
	f := &facts{Simulated: c.cfg.System == nil, Paths: make([]path, len(targets))}
	if f.Qualification, err = c.cfg.Qualification(); err != nil {
		return nil, err
	}
	var probes sync.WaitGroup
	for i, t := range targets {
		probes.Go(func() { f.Paths[i] = c.probe(ctx, t) })
	}
	if system := c.cfg.System; system != nil {
		if n.Members().Hosts.Has(n.Self()) {
			probes.Go(func() { f.TSCScaling = c.tscScaling(ctx) })
		}
		f.Memory, f.OldNBD = readMemory(system), system.OldNBD()
		f.Memory.Budget, f.Memory.BudgetUsed, _ = c.cfg.Budget.Usage()
		f.Storage, err = share(ctx, &c.flights, "storage", func() (storage, error) { return readStorage(system, places), nil })
		if err != nil {
			f.Storage.Error = "its storage did not respond within " + within.Round(time.Second).String()
		}
	}
	probes.Wait()
	if !f.Simulated {
		f.GuestMTU = readGuestMTU(c.cfg.System, f.Paths)
		f.SlowLACP = readSlowLACP(c.cfg.System)
	}
	return f, nil
}

// tscScaling remembers the first answer, because Xen's log can lose it later.
func (c *Checker) tscScaling(ctx context.Context) *bool {
	if c.knownTSCScaling.Load() == nil {
		c.knownTSCScaling.CompareAndSwap(nil, readTSCScaling(c.cfg.System.XenLog(ctx)))
	}
	return c.knownTSCScaling.Load()
}

// targetsOf returns the paths on which both ends have an address.
func targetsOf(n *node.Snapshot) (list []target) {
	address := func(id model.NodeID, l model.Link) netip.Addr {
		withPort, _ := netip.ParseAddrPort(n.Member(id).Addresses[l]) // an invalid one fails the route lookup
		return withPort.Addr()
	}
	for _, o := range n.Others() {
		for l := range model.Link(model.NumLinks) {
			if n.Members().All().Has(o.ID) && o.Links&(1<<l) != 0 && n.Linked(o.ID, l) {
				list = append(list, target{
					path: path{Peer: n.MemberName(o.ID), Link: l.String(), Up: o.Heard && o.Up&(1<<l) != 0},
					peer: o.ID, link: l, from: address(n.Self(), l), to: address(o.ID, l),
				})
			}
		}
	}
	return list
}

// probe sends a small and a large request at the same time, so that a busy peer is not mistaken for a path that drops large packets.
func (c *Checker) probe(ctx context.Context, t target) path {
	p := t.path
	if c.cfg.System != nil {
		p.Interface = readInterface(c.cfg.System, t.from, t.to)
	}
	if !p.Up {
		return p
	}
	large := make(chan error, 1)
	go func() {
		_, err := c.ping(ctx, t.peer, t.link, fullSize)
		large <- err
	}()
	began := time.Now()
	var err error
	if p.RoundTrip, err = c.ping(ctx, t.peer, t.link, 0); err != nil {
		p.PingError = reason(err)
	}
	prompt := err == nil && time.Since(began) < probeTimeout/3
	if err := <-large; err != nil {
		// If this member is patient, the peer gives up on the incomplete request first, and closes the connection.
		p.FullSizeError, p.Stalled = reason(err), prompt && (timedOut(err) || time.Since(began) >= cluster.CallTimeout)
	}
	return p
}

func timedOut(err error) bool {
	var timeout interface{ Timeout() bool }
	// A call that runs out of time closes its connection, so the first error in the chain need not be the timeout.
	return errors.Is(err, context.DeadlineExceeded) || errors.As(err, &timeout) && timeout.Timeout()
}

// reason returns an error as a part of a sentence.
func reason(err error) string {
	_, network := errors.AsType[*net.OpError](err)
	switch {
	case timedOut(err):
		return "there was no reply in time"
	case errors.Is(err, context.Canceled):
		return "the request was canceled"
	case network || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF):
		return "the connection failed"
	}
	return events.Reason(err)
}
