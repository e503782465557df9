package files

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"holdfast/xen/disk/archive"
	"holdfast/xen/disk/nbd"
	"holdfast/xen/disk/snapstore"
	"holdfast/xen/disk/sums"
	"holdfast/xen/pool/backup"
)

// openDisks opens a source on this host.
func (s *Service) openDisks(ctx context.Context, from source) (backup.Disks, error) {
	if from.SnapshotID != "" {
		snapshot, err := s.cfg.Snapshots.Open(from.SnapshotID)
		if err != nil {
			return nil, err
		}
		return snapshotDisks{snapshot}, nil
	}
	disks, err := s.cfg.Backups.OpenDisks(ctx, from.Destination, from.Name)
	if err == nil && disks.Manifest().Time.UnixMilli() != time.Unix(0, from.UnixNano).UnixMilli() { // a list may have no more digits
		return nil, errors.Join(errors.New("another backup has just replaced it"), disks.Close())
	}
	return disks, err
}

type snapshotDisks struct{ *snapstore.Snapshot }

func (s snapshotDisks) Manifest() archive.Manifest { return s.Snapshot.Manifest.Manifest }

// exports serves the disks of a source over NBD, and refuses to write to them.
type exports struct {
	disks    backup.Disks
	manifest archive.Manifest
	room     *nbd.Room
	serving  sync.WaitGroup
	reading  sync.Mutex            // a source need not allow several reads at once
	failure  atomic.Pointer[error] // of the last read that has failed
}

var errReadOnly = errors.New("the disk is read-only")

func newExports(disks backup.Disks) *exports {
	return &exports{disks: disks, manifest: disks.Manifest(), room: nbd.NewRoom(nbd.Largest)}
}

// serve serves one disk until ctx ends, and then closes the listener.
func (e *exports) serve(ctx context.Context, disk int, listener net.Listener) {
	context.AfterFunc(ctx, func() { _ = listener.Close() })
	export := &nbd.Export{Size: e.manifest.Disks[disk].Size, Room: e.room, Handle: func(r *nbd.Request, _ bool) {
		switch r.Op {
		case nbd.Read:
			data, err := e.read(disk, r.Offset, r.Length)
			r.Reply(err, data)
		case nbd.Flush:
			r.Reply(nil)
		default:
			r.Reply(errReadOnly)
		}
	}}
	e.serving.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			e.serving.Go(func() { _ = export.Serve(ctx, conn) }) // the appliance reports what it could not read
		}
	})
}

// read reads whole blocks, because those are what a snapshot has checksums of.
func (e *exports) read(disk int, offset int64, length int) ([]byte, error) {
	d := e.manifest.Disks[disk]
	begin := offset / sums.Block * sums.Block
	end := min((offset+int64(length)+sums.Block-1)/sums.Block*sums.Block, d.Size)
	blocks := make([]byte, end-begin)
	e.reading.Lock()
	defer e.reading.Unlock()
	err := e.disks.ReadAt(disk, blocks, begin)
	if i := slices.IndexFunc(e.manifest.Lost, func(l archive.Lost) bool { return l.Overlaps(d.Name, offset, int64(length)) }); i >= 0 {
		err = fmt.Errorf("the data of %s was lost, and only a clone or a restore gives zeros instead", archive.DescribeLost(e.manifest.Lost[i:i+1]))
	}
	if err != nil {
		e.failure.Store(new(fmt.Errorf("disk %s: %w", d.Name, err)))
		return nil, err
	}
	return blocks[offset-begin:][:length], nil
}

// close closes the source once the context of serve has ended, and the reads have. That takes as long as a share hangs.
func (e *exports) close() {
	e.serving.Wait()
	_ = e.disks.Close() // nothing was written
}
