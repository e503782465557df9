package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"time"
)

// The workloads in this file fetch one large value from Redis. Each reply has a new connection, and so begins with TCP's slow start.

// storeValue makes sure that Redis has random bytes of a size, with that size as their key.
func (b *bench) storeValue(ctx context.Context, size int) error {
	_, err := b.inGuest(ctx, fmt.Sprintf(`[ "$(redis-cli exists %[1]d)" = 1 ] || head -c %[1]d /dev/urandom | redis-cli -x set %[1]d`, size))
	return err
}

// fetchValue connects to Redis, and reads what storeValue has stored.
func (b *bench) fetchValue(ctx context.Context, size int) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	conn, err := b.dialAsClient(ctx, redisPort)
	if err != nil {
		return err
	}
	if _, err := fmt.Fprintf(conn, "GET %d\r\n", size); err != nil {
		return err
	}
	return readValue(conn, size)
}

func readValue(conn io.Reader, size int) error {
	r := bufio.NewReader(conn)
	header, err := r.ReadString('\n')
	if err == nil && header != fmt.Sprintf("$%d\r\n", size) {
		err = fmt.Errorf("it begins with %q", header)
	}
	if err == nil {
		_, err = io.CopyN(io.Discard, r, int64(size+len("\r\n")))
	}
	if err != nil {
		return fmt.Errorf("reading a value of %d bytes from Redis: %w", size, err)
	}
	return nil
}

// replies fetches 1 MB again and again.
func replies(ctx context.Context, b *bench, seconds int) (float64, error) {
	const size = 1_000_000
	if err := b.storeValue(ctx, size); err != nil {
		return 0, err
	}
	count, began := 0, time.Now()
	for ; time.Since(began).Seconds() < float64(seconds); count++ {
		if err := b.fetchValue(ctx, size); err != nil {
			return 0, err
		}
	}
	return float64(count) / time.Since(began).Seconds(), nil
}

// checkpointsPerReply returns the median of the checkpoints that three replies of 10 MB take, including those for the connection's
// start and end.
func checkpointsPerReply(ctx context.Context, b *bench, _ int) (float64, error) {
	const size, repeats = 10_000_000, 3
	if err := b.storeValue(ctx, size); err != nil {
		return 0, err
	}
	var counts []float64
	for range repeats {
		before, err := b.checkpoints(ctx)
		if err != nil {
			return 0, err
		}
		if err := b.fetchValue(ctx, size); err != nil {
			return 0, err
		}
		after, err := b.checkpoints(ctx)
		if err != nil {
			return 0, err
		}
		counts = append(counts, after.all-before.all)
	}
	return median(counts), nil
}
