// Package discs keeps the pool's ISO images. The pool's log has their catalogue, and each host brings its own files into line with it.
//
//	client ─► any member ─► the receiving host ─► CRC-32 matches ─► SHA-256 in the log ─► the other hosts fetch and verify it
//
// Every host gets every image, because the pool may give any of them a copy of a VM without an operator. A transfer only appends to a
// file, so its length says where to resume. The file gets the image's name when it has been read back and verified.
//
// The loop publishes the catalogue as an immutable value. All else runs outside it: one goroutine fetches, verifies and deletes, and
// requests run in those of their callers. The wiring calls New before it starts the node, Start after that, and Wait after it has ended.
package discs

import (
	"context"
	"sync"
	"sync/atomic"

	"holdfast/xen/core/events"
	"holdfast/xen/core/node"
	"holdfast/xen/hypervisor"
	"holdfast/xen/pool/cluster"
	"holdfast/xen/vm/guest"
	"holdfast/xen/vm/guestconfig"
	"holdfast/xen/vm/volume"
)

// Config is what a Library works with.
type Config struct {
	Node    *node.Node
	Events  *events.Log
	Cluster *cluster.Cluster
	Guests  *guest.Host
	Volumes *volume.Store
	// Held is called in the loop with the IDs of the images that this host has.
	Held func(ids []string)
}

// Library is one member's part in keeping the images. It implements the API's service Discs.
type Library struct {
	cfg   Config
	node  *node.Node
	store *store

	document  string // the text of catalogue; it belongs to the loop
	catalogue atomic.Pointer[catalogue]
	failures  sync.Map // why this host is not getting an image, by ID
	due       chan struct{}
	running   sync.WaitGroup
}

// New returns a Library, and registers it with the node and the cluster.
func New(cfg Config) *Library {
	l := &Library{cfg: cfg, node: cfg.Node, due: make(chan struct{}, 1)}
	l.store = &store{copies: cfg.Volumes.Folder(), checkMounted: func() error { return cfg.Volumes.Place("any").CheckMounted() }}
	l.store.reserved = cfg.Volumes.Space().Reserved
	l.catalogue.Store(&catalogue{})
	var applied uint64
	cfg.Node.BeforeEffects(func() {
		if now := l.node.Pool().Applied(); now != applied {
			applied = now
			l.followLog()
		}
	})
	cluster.Handle(cfg.Cluster, methodReport, l.answerReport)
	cluster.Handle(cfg.Cluster, methodRoom, l.answerRoom)
	cluster.HandleStream(cfg.Cluster, streamWrite, l.serveWrite)
	cluster.HandleStream(cfg.Cluster, streamRead, l.serveRead)
	return l
}

// Start keeps this host's files in line with the catalogue until the node ends.
func (l *Library) Start() { l.running.Go(l.run) }

// Wait returns when that has ended.
func (l *Library) Wait() { l.running.Wait() }

func (l *Library) followLog() {
	if document := l.node.Document(catalogueKey).Data; document != l.document {
		l.document = document
		l.catalogue.Store(readCatalogue(l.node))
		l.wake()
	}
}

func (l *Library) wake() {
	select {
	case l.due <- struct{}{}:
	default:
	}
}

// Toolstack returns one that gives guests the images in a host's folder for copies.
func Toolstack(t guestconfig.Toolstack, copies string) guestconfig.Toolstack {
	return localToolstack{t, copies}
}

type localToolstack struct {
	guestconfig.Toolstack
	copies string
}

func (t localToolstack) Create(
	ctx context.Context, d hypervisor.Definition, devices []guestconfig.Device, memory hypervisor.Memory,
) (hypervisor.Domain, error) {
	d.Config = guestconfig.LocalDiscs(d.Config, t.copies)
	return t.Toolstack.Create(ctx, d, devices, memory)
}
