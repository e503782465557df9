package daemon

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"time"
)

// Calm has the watch that Go's runtime keeps over its own threads look less often, about every so long at least. By itself it looks thousands of times a second
// while there is a little to do all the time, as for a guest that writes. On a slow host that takes a third of what the daemon needs.
//
// The watch also starts threads, and their timers would be as late as its own. Until ctx ends, they are set right within a second.
func Calm(ctx context.Context, every time.Duration) error {
	known, err := threads()
	if err != nil {
		return err
	}
	usual, err := os.ReadFile(slackOf(known[0]))
	if err != nil {
		return err
	}
	if err := os.WriteFile(slackOf(known[watch]), strconv.AppendInt(nil, every.Nanoseconds(), 10), 0); err != nil {
		return err
	}
	go keepPunctual(ctx, known, usual)
	return nil
}

// keepPunctual gives each thread that is not known the usual slack.
func keepPunctual(ctx context.Context, known []string, usual []byte) {
	for tick := time.Tick(time.Second); ; {
		select {
		case <-tick:
		case <-ctx.Done():
			return
		}
		now, err := threads()
		if err != nil {
			continue // out of descriptors, for example
		}
		for _, thread := range now {
			if !slices.Contains(known, thread) {
				_ = os.WriteFile(slackOf(thread), usual, 0) // it may have ended
			}
		}
		known = now
	}
}

// slackOf returns the file that says how late a thread's timers may be, in nanoseconds.
func slackOf(thread string) string { return "/proc/" + thread + "/timerslack_ns" }

// watch is the place of the thread that keeps the watch: the first that the runtime begins.
const watch = 1

// threads returns the numbers of this program's threads. The kernel lists them in the order in which they began.
func threads() ([]string, error) {
	folder, err := os.Open("/proc/self/task")
	if err != nil {
		return nil, err
	}
	defer folder.Close()
	all, err := folder.Readdirnames(-1)
	if err == nil && len(all) <= watch {
		err = errors.New("there is one only")
	}
	if err != nil {
		return nil, fmt.Errorf("list this program's threads: %w", err)
	}
	return all, nil
}
