package main

import (
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"
)

// refill is how soon room is taken again that somebody has freed.
const refill = 100 * time.Millisecond

// runFill takes all room of a folder's file system, as a log that runs wild does, until it is killed. Its file has no name, so the room comes back then.
func runFill(folder string) error {
	file, err := unix.Open(folder, unix.O_TMPFILE|unix.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("make a file in %s: %w", folder, err)
	}
	const least = 1 << 10 // no block is smaller
	taken, step := int64(0), int64(1<<30)
	for again := time.Tick(refill); ; {
		switch err := unix.Fallocate(file, 0, taken, step); {
		case err == nil:
			taken += step
		case errors.Is(err, unix.EINTR):
		case !errors.Is(err, unix.ENOSPC):
			return fmt.Errorf("fill %s: %w", folder, err)
		case step > least:
			step /= 2
		default:
			<-again
		}
	}
}
