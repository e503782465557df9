package main

import (
	"fmt"
	"net"
	"os"
	"strconv"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// passesPort is where a guest that keeps its memory dirty tells how many passes it has completed.
const passesPort = 7001

// keepDirty writes to each page of so many MiB, again and again, as fast as it can; empty: to none. It returns after the first pass.
// A page that does not hold what the last pass wrote powers the guest off, so a failover onto a stale page does not go unnoticed.
func keepDirty(mib string) error {
	if mib == "" {
		return nil
	}
	size, err := strconv.Atoi(mib)
	if err != nil {
		return fmt.Errorf("holdfast.dirty: %w", err)
	}
	memory, err := unix.Mmap(-1, 0, size<<20, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS|unix.MAP_POPULATE)
	if err != nil {
		return fmt.Errorf("holdfast.dirty: %w", err)
	}
	pass := func(last byte) {
		for at := 0; at < len(memory); at += os.Getpagesize() {
			if memory[at] != last {
				fmt.Printf("holdfast: the page at %#x holds %d, not %d\n", at, memory[at], last)
				_ = powerOff() // it returns only if that fails, and then the next page tries again
			}
			memory[at]++
		}
	}
	listener, err := net.Listen("tcp", fmt.Sprintf(":%d", passesPort))
	if err != nil {
		return fmt.Errorf("holdfast.dirty: %w", err)
	}
	var passes atomic.Uint64
	pass(0)
	go func() {
		for {
			pass(byte(passes.Add(1)))
		}
	}()
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			fmt.Fprintln(conn, passes.Load())
			conn.Close()
		}
	}()
	return nil
}
