package sharedstorage

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"holdfast/xen/disk/nbd"
)

const (
	// inFlightBytes bounds the requests to one disk that have no reply yet.
	inFlightBytes = 16 << 20
	// acceptRetry is the pause after a failed accept.
	acceptRetry = 100 * time.Millisecond
)

// server serves a shared disk to QEMU, past the page cache and write-through.
type server struct {
	file  *os.File
	stop  context.CancelFunc
	busy  sync.WaitGroup // connections and requests
	ended chan struct{}  // closed after stop, when no write can reach the disk any more
}

// serve serves the disk at a path on a socket, until ctx ends or stop is called. report gets the errors of connections.
func serve(ctx context.Context, path, socket string, report func(error)) (*server, error) {
	file, err := os.OpenFile(path, os.O_RDWR|unix.O_DIRECT|unix.O_DSYNC, 0)
	if err != nil {
		return nil, err
	}
	size, err := file.Seek(0, io.SeekEnd)
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	_ = os.Remove(socket) // an earlier daemon may have left it
	listener, err := net.Listen("unix", socket)
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	sectorSize, _ := unix.IoctlGetUint32(int(file.Fd()), unix.BLKSSZGET) // a file has none
	s := &server{file: file, ended: make(chan struct{})}
	export := &nbd.Export{Size: size, SectorSize: int(sectorSize), Room: nbd.NewRoom(inFlightBytes), Handle: func(r *nbd.Request, _ bool) {
		s.busy.Go(func() { s.perform(r) })
	}}
	ctx, s.stop = context.WithCancel(ctx)
	s.busy.Go(func() {
		for ctx.Err() == nil {
			if conn, err := listener.Accept(); err == nil {
				s.busy.Go(func() { report(export.Serve(ctx, conn)) })
			} else if ctx.Err() == nil { // such as EMFILE
				time.Sleep(acceptRetry)
			}
		}
	})
	context.AfterFunc(ctx, func() {
		report(listener.Close())
		s.busy.Wait()
		report(file.Close())
		close(s.ended)
	})
	return s, nil
}

// perform answers a request. A flush has nothing to do.
func (s *server) perform(r *nbd.Request) {
	var err error
	data := aligned(r.Length)
	switch r.Op {
	case nbd.Read:
		_, err = s.file.ReadAt(data, r.Offset)
	case nbd.Write:
		copy(data, r.Data)
		_, err = s.file.WriteAt(data, r.Offset)
	}
	r.Reply(err, data)
}

// aligned returns a buffer that begins on a page, as O_DIRECT demands.
func aligned(size int) []byte {
	page := os.Getpagesize()
	buffer := make([]byte, size+page)
	skip := page - int(uintptr(unsafe.Pointer(&buffer[0]))%uintptr(page))
	return buffer[skip:][:size]
}
