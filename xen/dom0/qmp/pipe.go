package qmp

import (
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// From version 11 on QEMU takes pipes and sockets for "fd:NAME" and "fd:NUMBER", and no plain files: migration/fd.c.

// pipeBytes is the most that a pipe may hold for everybody. On a busy computer it costs a turn of the processor each time that a pipe is full. A
// machine's state is hundreds of megabytes.
const pipeBytes = 1 << 20

func pipe() (read, write *os.File, err error) {
	if read, write, err = os.Pipe(); err == nil {
		_, _ = unix.FcntlInt(write.Fd(), unix.F_SETPIPE_SZ, pipeBytes) // a smaller one is slower
	}
	return read, write, err
}

// Feed returns a pipe from which QEMU can read everything that is in r, which is closed then.
func Feed(r io.ReadCloser) (*os.File, error) {
	read, write, err := pipe()
	if err != nil {
		return nil, err
	}
	go func() {
		_, _ = io.Copy(write, r) // QEMU says so if something lacks, and may end before the end
		write.Close()
		r.Close()
	}()
	return read, nil
}

// Drain returns a pipe into which QEMU can write. The channel tells when all of that is in w and QEMU has closed the pipe.
func Drain(w io.Writer) (*os.File, <-chan error, error) {
	read, write, err := pipe()
	if err != nil {
		return nil, nil, err
	}
	done := make(chan error, 1)
	go func() {
		_, err := io.Copy(w, read)
		done <- err // before QEMU notices that nobody reads
		read.Close()
	}()
	return write, done, nil
}
