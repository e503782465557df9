package main

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// usageScript prints a host's CPU times. A process may end while cat runs.
const usageScript = "xl list; cat /proc/stat /proc/[0-9]*/stat 2>/dev/null || true"

// usage holds CPU seconds, by group and name.
type usage map[string]map[string]float64

// The groups of a usage.
const (
	byDomain  = "domains"
	byMode    = "dom0"
	byProcess = "processes"
)

// parseUsage reads the output of usageScript. Kernel threads of one kind count as one process.
// Only the domains' times are exact: dom0 charges a process also for the time in which Xen ran the guest instead.
func parseUsage(text string) usage {
	u := usage{byDomain: {}, byMode: {}, byProcess: {}}
	ticks := func(field string) float64 {
		n, _ := strconv.ParseFloat(field, 64)
		return n / 100 // USER_HZ
	}
	for line := range strings.Lines(text) {
		fields := strings.Fields(line)
		open, end := strings.Index(line, " ("), strings.LastIndex(line, ") ")
		switch {
		case open > 0 && end > open:
			name, _, _ := strings.Cut(line[open+2:end], "/")
			if rest := strings.Fields(line[end+2:]); len(rest) > 12 {
				u[byProcess][name] += ticks(rest[11]) + ticks(rest[12])
			}
		case len(fields) > 8 && fields[0] == "cpu":
			for name, i := range map[string]int{"user": 1, "system": 3, "irq": 6, "softirq": 7, "steal": 8} {
				u[byMode][name] = ticks(fields[i])
			}
		case len(fields) == 6 && strings.Contains(fields[4], "-"):
			u[byDomain][fields[0]], _ = strconv.ParseFloat(fields[5], 64)
		}
	}
	return u
}

// since lists what has used at least 1 % of a CPU since an earlier usage, the largest first.
func (u usage) since(before usage, elapsed time.Duration) string {
	var groups []string
	for _, group := range []string{byDomain, byMode, byProcess} {
		percent := func(name string) float64 { return 100 * (u[group][name] - before[group][name]) / elapsed.Seconds() }
		var items []string
		for _, name := range slices.SortedFunc(maps.Keys(u[group]), func(a, b string) int { return cmp.Or(cmp.Compare(percent(b), percent(a)), cmp.Compare(a, b)) }) {
			if percent(name) >= 1 {
				items = append(items, fmt.Sprintf("%s %.0f", name, percent(name)))
			}
		}
		groups = append(groups, group+": "+strings.Join(items, ", "))
	}
	return strings.Join(groups, "; ")
}

// startProfile begins to profile both hosts, and returns the function that ends it and prints the result. A profile that
// fails is reported, and does not fail the measurement.
func (b *bench) startProfile(ctx context.Context, name string, daemons bool) (stop func()) {
	var ready, done sync.WaitGroup
	stopped := make(chan struct{})
	for _, host := range hosts {
		ready.Add(1)
		done.Go(func() {
			before, err := b.onHost(ctx, host, usageScript)
			began := time.Now()
			if daemons {
				done.Go(func() { b.saveGoProfile(ctx, host, filepath.Join(b.out, name+"-"+host+".pprof")) })
			}
			ready.Done()
			<-stopped
			after, errAfter := b.onHost(ctx, host, usageScript)
			if err = cmp.Or(err, errAfter); err != nil {
				say("no profile: %v", err)
				return
			}
			say("  host %s, %% of a CPU: %s", host, parseUsage(after).since(parseUsage(before), time.Since(began)))
		})
	}
	ready.Wait()
	return func() {
		close(stopped)
		done.Wait()
	}
}

// saveGoProfile saves the CPU profile of a host's daemon for the length of one measurement.
func (b *bench) saveGoProfile(ctx context.Context, host, file string) {
	reply, err := b.onHost(ctx, host, fmt.Sprintf(
		`exec 3<>/dev/tcp/127.0.0.1/6060; printf 'GET /debug/pprof/profile?seconds=%.0f HTTP/1.0\r\n\r\n' >&3; exec cat <&3`, b.length.Seconds()))
	head, profile, _ := strings.Cut(reply, "\r\n\r\n")
	if err != nil || !strings.HasPrefix(head, "HTTP/1.0 200") {
		say("  host %s: no Go profile; build the daemon with the tag profile", host)
	} else if err := os.WriteFile(file, []byte(profile), 0o644); err != nil {
		say("  host %s: %v", host, err)
	}
}
