package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// checkpointCounts say how many checkpoints the primary has taken so far.
type checkpointCounts struct{ all, withoutQEMU float64 }

func (b *bench) checkpoints(ctx context.Context) (checkpointCounts, error) {
	metrics, err := b.onHost(ctx, hosts[0], `exec 3<>/dev/tcp/127.0.0.1/9472; printf 'GET /metrics HTTP/1.0\r\n\r\n' >&3; exec grep vm_checkpoints_ <&3`)
	if err != nil {
		return checkpointCounts{}, err
	}
	return parseCheckpoints(metrics)
}

func parseCheckpoints(metrics string) (checkpointCounts, error) {
	var counts checkpointCounts
	sums := map[string]*float64{"holdfast_vm_checkpoints_total": &counts.all, "holdfast_vm_checkpoints_without_qemu_total": &counts.withoutQEMU}
	for line := range strings.Lines(metrics) {
		series, value, _ := strings.Cut(strings.TrimSpace(line), "} ")
		name, _, _ := strings.Cut(series, "{")
		if sums[name] == nil {
			continue
		}
		count, err := strconv.ParseFloat(value, 64)
		if err != nil {
			return counts, fmt.Errorf("the daemon's metrics: %w", err)
		}
		*sums[name] += count
	}
	if counts.all == 0 {
		return counts, errors.New("the daemon's metrics count no checkpoint")
	}
	return counts, nil
}

// percentWithoutQEMU returns how many of the checkpoints under Redis with one client have needed no QMP command.
func percentWithoutQEMU(ctx context.Context, b *bench, seconds int) (float64, error) {
	before, err := b.checkpoints(ctx)
	if err != nil {
		return 0, err
	}
	if _, err := redis(1, 1)(ctx, b, seconds); err != nil {
		return 0, err
	}
	after, err := b.checkpoints(ctx)
	if err != nil {
		return 0, err
	}
	return after.percentWithoutQEMUSince(before)
}

func (c checkpointCounts) percentWithoutQEMUSince(before checkpointCounts) (float64, error) {
	if c.all <= before.all {
		return 0, errors.New("the daemon's metrics count no new checkpoint")
	}
	return 100 * (c.withoutQEMU - before.withoutQEMU) / (c.all - before.all), nil
}
