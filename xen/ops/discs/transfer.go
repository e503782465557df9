package discs

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/api"
	"holdfast/xen/pool/cluster"
)

// Images travel on streams of their own, which prefer the management network.
//
//	write   a member sends one chunk of an upload to the receiving host, which answers with a writeResult
//	read    a host sends one byte for each piece that it wants next
const (
	streamWrite = "discs.write"
	streamRead  = "discs.read"

	// pieceBytes is all that a fetch has in flight, and so the most that a heartbeat can queue behind.
	pieceBytes = 256 << 10
	// stallTimeout ends a transfer that makes no progress.
	stallTimeout = time.Minute
)

// extent is the argument of both streams.
type extent struct {
	ID     string `json:"id"`
	Offset int64  `json:"offset"`
	Bytes  uint32 `json:"bytes,omitempty"` // of a write
}

type writeResult struct {
	End   int64  `json:"end"`
	Error string `json:"error,omitempty"`
}

// lookUp returns an image of which another member may have heard first.
func (l *Library) lookUp(ctx context.Context, id string) (image, error) {
	if l.catalogue.Load().find(id) == nil {
		ctx, cancel := context.WithTimeout(ctx, commitTimeout)
		defer cancel()
		if err := l.node.CatchUp(ctx); err != nil {
			return image{}, err
		}
	}
	if i := l.catalogue.Load().find(id); i != nil {
		return *i, nil
	}
	return image{}, refuse("the upload was deleted, or has expired")
}

// WriteDisc implements api.DiscWriter.
func (l *Library) WriteDisc(ctx context.Context, id string, offset int64, data []byte) (int64, error) {
	i, err := l.lookUp(ctx, id)
	if err != nil || !i.uploading() {
		return i.Bytes, err
	}
	s, err := l.node.Snapshot()
	if err != nil {
		return 0, err
	}
	var result writeResult
	if i.Receiver == l.node.Self() {
		result = l.write(i, offset, data)
	} else if result, err = l.forward(ctx, i, offset, data); err != nil {
		return 0, fmt.Errorf("%s, which receives %s, does not answer", s.MemberName(i.Receiver), i.Name)
	}
	if result.Error != "" {
		return 0, refuse("%s cannot store %s: %s", s.MemberName(i.Receiver), i.Name, result.Error)
	}
	return result.End, nil
}

func (l *Library) write(i image, offset int64, data []byte) writeResult {
	end, err := l.store.extend(i, offset, data)
	if err != nil {
		return writeResult{Error: err.Error()}
	}
	if end == i.Bytes {
		l.wake()
	}
	return writeResult{End: end}
}

func (l *Library) forward(ctx context.Context, i image, offset int64, data []byte) (result writeResult, err error) {
	ctx, cancel := context.WithTimeout(ctx, stallTimeout)
	defer cancel()
	conn, err := cluster.OpenStream(ctx, l.cfg.Cluster, i.Receiver, streamWrite, &extent{ID: i.ID, Offset: offset, Bytes: uint32(len(data))})
	if err != nil {
		return result, err
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	err = l.cfg.Cluster.InWindow(ctx, i.Receiver, int64(len(data)), func() error {
		if _, err := conn.Write(data); err != nil {
			return err
		}
		return json.NewDecoder(conn).Decode(&result)
	})
	return result, err
}

// serveWrite is the other side of forward. It reports a failure by closing the connection, as serveRead does.
func (l *Library) serveWrite(ctx context.Context, _ model.NodeID, e *extent, conn net.Conn) {
	if e.Bytes > api.DiscChunkBytes || l.store.copies == "" || conn.SetDeadline(time.Now().Add(stallTimeout)) != nil {
		return
	}
	data := make([]byte, e.Bytes)
	if _, err := io.ReadFull(conn, data); err != nil {
		return
	}
	if i, err := l.lookUp(ctx, e.ID); err == nil {
		_ = json.NewEncoder(conn).Encode(l.write(i, e.Offset, data))
	}
}

// fetch gets the rest of an image from the hosts that have it. turn chooses the one that is tried first.
func (l *Library) fetch(ctx context.Context, i image, turn int) error {
	if bytes, _ := l.store.progress(i); bytes == i.Bytes {
		return nil
	}
	if err := l.store.checkRoom(i); err != nil {
		return err
	}
	hosts, err := l.survey(ctx, methodReport, []image{i})
	if err != nil {
		return err
	}
	sources := slices.DeleteFunc(hosts, func(h hostReport) bool { return !h.copies[i.ID].Verified })
	err = errors.New("no reachable host has the image")
	for n := 0; n < len(sources) && err != nil; n++ {
		source := sources[(turn+n)%len(sources)]
		if err = l.fetchFrom(ctx, i, source.id); err != nil {
			err = fmt.Errorf("the copy from %s was interrupted: %w", source.name, err)
		}
	}
	return err
}

func (l *Library) fetchFrom(ctx context.Context, i image, source model.NodeID) error {
	offset, _ := l.store.progress(i)
	conn, err := cluster.OpenStream(ctx, l.cfg.Cluster, source, streamRead, &extent{ID: i.ID, Offset: offset})
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	buffer := make([]byte, min(api.DiscChunkBytes, i.Bytes))
	for offset < i.Bytes {
		var began time.Time
		chunk := buffer[:min(api.DiscChunkBytes, i.Bytes-offset)]
		err := l.cfg.Cluster.InWindow(ctx, source, pieceBytes, func() error {
			began = time.Now()
			return readPieces(conn, chunk)
		})
		if err != nil {
			return err
		}
		end, err := l.store.extend(i, offset, chunk)
		if err != nil {
			return err
		}
		if offset += int64(len(chunk)); end != offset || l.catalogue.Load().find(i.ID) == nil {
			return errChanged
		}
		l.failures.Delete(i.ID)
		// Guests get the network and the disks to themselves for half of the time, however fast those are.
		l.node.Sleep(min(time.Since(began), stallTimeout/2))
	}
	return nil
}

func readPieces(conn net.Conn, chunk []byte) error {
	for piece := range slices.Chunk(chunk, pieceBytes) {
		if err := conn.SetDeadline(time.Now().Add(stallTimeout)); err != nil {
			return err
		}
		if _, err := conn.Write([]byte{0}); err != nil {
			return err
		}
		if _, err := io.ReadFull(conn, piece); err != nil {
			return err
		}
	}
	return nil
}

// serveRead is the other side of fetchFrom.
func (l *Library) serveRead(ctx context.Context, _ model.NodeID, e *extent, conn net.Conn) {
	i, err := l.lookUp(ctx, e.ID)
	if err != nil {
		return
	}
	f, err := os.Open(l.store.file(i))
	if err != nil {
		return
	}
	defer f.Close()
	_, err = f.Seek(e.Offset, io.SeekStart)
	for err == nil && conn.SetDeadline(time.Now().Add(stallTimeout)) == nil {
		if _, err = io.ReadFull(conn, make([]byte, 1)); err == nil {
			_, err = io.CopyN(conn, f, pieceBytes)
		}
	}
}
