package main

import (
	"fmt"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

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
	pass(0)
	go func() {
		for last := byte(1); ; last++ {
			pass(last)
		}
	}()
	return nil
}
