package convert

import (
	"bytes"
	"io"
	"sync"
	"sync/atomic"
)

const (
	// pipelineJobs is how many jobs run at once. More would take processors from the guests in a small dom0.
	pipelineJobs = 4

	// The reader may be ahead by pipelineBytes, in at most pipelineSlots blocks. It hashes and the jobs write in bursts, so with less
	// between them each would often wait for the other.
	pipelineBytes = 4 << 20
	pipelineSlots = 64
)

// pipeline verifies, inflates and writes blocks on other goroutines while the next ones are read. Its owner is one goroutine.
type pipeline struct {
	free    chan *slot
	active  chan struct{} // has an element for each job that runs
	running sync.WaitGroup
	failure atomic.Pointer[error] // the first one
}

// slot is the memory of one block in flight.
type slot struct {
	in, out  []byte
	inflater io.ReadCloser
}

// newPipeline returns a pipeline for blocks of a size, which is above 0.
func newPipeline(blockBytes int) *pipeline {
	slots := max(pipelineJobs, min(pipelineBytes/blockBytes, pipelineSlots))
	p := &pipeline{free: make(chan *slot, slots), active: make(chan struct{}, pipelineJobs)}
	for range slots {
		p.free <- &slot{}
	}
	return p
}

// read waits for a free slot, and reads a block into it. It fails if a job has. Unless it fails, the slot must be given to run.
func (p *pipeline) read(r io.Reader, size int) (*slot, error) {
	s := <-p.free
	if err := p.failure.Load(); err != nil {
		return nil, *err
	}
	s.in = resize(s.in, size)
	_, err := io.ReadFull(r, s.in)
	return s, err
}

// run queues a job, and frees its slot afterwards.
func (p *pipeline) run(s *slot, job func() error) {
	p.running.Go(func() {
		p.active <- struct{}{}
		if err := job(); err != nil {
			p.failure.CompareAndSwap(nil, &err)
		}
		<-p.active
		p.free <- s
	})
}

// finish waits for all jobs. It returns the error of the first one that failed, or else the owner's own, which came later.
func (p *pipeline) finish(own error) error {
	p.running.Wait()
	if err := p.failure.Load(); err != nil {
		return *err
	}
	return own
}

func resize(b []byte, size int) []byte {
	if cap(b) < size {
		return make([]byte, size)
	}
	return b[:size]
}

// holeBytes is the smallest run of zeros that is skipped: one block of the file system.
const holeBytes = 4096

func isZero(b []byte) bool { return len(b) == 0 || b[0] == 0 && bytes.Equal(b[1:], b[:len(b)-1]) }

// writeSparse writes the parts of a block that are not zeros to a disk of a size. Zeros may reach beyond its end, as padding.
func writeSparse(disk io.WriterAt, size int64, block []byte, offset int64) error {
	inside := max(0, min(int64(len(block)), size-offset))
	if !isZero(block[inside:]) {
		return errBeyondDisk
	}
	block = block[:inside]
	for start := 0; start < len(block); {
		end := start
		for end < len(block) && !isZero(block[end:min(end+holeBytes, len(block))]) {
			end = min(end+holeBytes, len(block))
		}
		if end > start {
			if _, err := disk.WriteAt(block[start:end], offset+int64(start)); err != nil {
				return err
			}
		}
		start = end + holeBytes
	}
	return nil
}
