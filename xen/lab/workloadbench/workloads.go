package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// workload is a row of the table.
type workload struct {
	name, title string
	client      string        // the program that this computer needs, if any
	length      time.Duration // of one measurement; 0: what -time says
	onlyFT      bool          // the figure is a count that only level ft has, and so no share
	// run returns a rate, measured for about so many seconds.
	run func(ctx context.Context, b *bench, seconds int) (float64, error)
}

func (w workload) String() string { return w.name }

var workloads = []workload{
	{name: "xz", title: "xz -6, kB/s", run: xz},
	{name: "download", title: "iperf3, guest sends, Mbit/s", client: "iperf3", run: iperf(true)},
	{name: "upload", title: "iperf3, guest receives, Mbit/s", client: "iperf3", run: iperf(false)},
	{name: "download20", title: "iperf3 for 20 s, guest sends, Mbit/s", client: "iperf3", length: 20 * time.Second, run: iperf(true)},
	{name: "upload20", title: "iperf3 for 20 s, guest receives, Mbit/s", client: "iperf3", length: 20 * time.Second, run: iperf(false)},
	{name: "reply", title: "1 MB reply on a new connection, per s", run: replies},
	{name: "checkpoints", title: "10 MB reply, checkpoints", onlyFT: true, run: checkpointsPerReply},
	{name: "fio", title: "fio, 4 KiB write and fdatasync, per s", run: fio},
	{name: "pgbench", title: "pgbench -N, 16 clients, tps", client: "pgbench", run: pgbench},
	{name: "redis1", title: "Redis, 1 client, requests/s", run: redis(1, 1)},
	{name: "redis50", title: "Redis, 50 clients, requests/s", run: redis(50, 1)},
	{name: "pipelines", title: "Redis, 8 clients, pipelines of 500, requests/s", run: redis(8, 500)},
	{name: "without-qemu", title: "Redis, 1 client, % of checkpoints that leave QEMU out", onlyFT: true, run: percentWithoutQEMU},
}

var errUnfinished = errors.New("not finished")

// measure runs a workload within the limit, and leaves the guest ready for the next.
func (b *bench) measure(ctx context.Context, w workload, length time.Duration) result {
	limited, cancel := context.WithTimeoutCause(ctx, b.limit, errUnfinished)
	rate, err := w.run(limited, b, int(length.Seconds()))
	if err != nil && limited.Err() != nil {
		err = context.Cause(limited)
	}
	cancel()
	if err != nil || w.client != "" {
		err = errors.Join(err, b.settle(ctx))
	}
	return result{rate: rate, err: err}
}

// xzRate is about how many bytes the unprotected guest compresses in a second.
const xzRate = 250_000

// xzSeconds is the least that a measurement compresses for. With less input, xz would rewrite less memory, and flatter level ft.
const xzSeconds = 10

// xz compresses a fixed amount. It reads the wall clock, because the monotonic one stops while Remus suspends the guest.
func xz(ctx context.Context, b *bench, seconds int) (float64, error) {
	if time.Duration(seconds)*time.Second > warmUp {
		seconds = max(seconds, xzSeconds)
	}
	size := seconds * xzRate
	out, err := b.inGuest(ctx, fmt.Sprintf(`head -c %d /usr/lib/postgresql/15/bin/postgres >/run/xz.in
stat -c %%s /run/xz.in; date +%%s.%%N; xz -6 </run/xz.in >/dev/null; date +%%s.%%N`, size))
	if err != nil {
		return 0, err
	}
	return parseXZ(out)
}

func parseXZ(out string) (float64, error) {
	var size, from, to float64
	if _, err := fmt.Sscan(out, &size, &from, &to); err != nil || to <= from {
		return 0, fmt.Errorf("expected a size and two times around xz, found %q", out)
	}
	return size / 1000 / (to - from), nil
}

// fio overwrites random blocks of a file. It too reads the wall clock.
func fio(ctx context.Context, b *bench, seconds int) (float64, error) {
	out, err := b.inGuest(ctx, fmt.Sprintf("fio --name=flush --filename=/root/fio.data --size=16m --rw=randwrite --bs=4k --fdatasync=1 "+
		"--time_based --runtime=%d --clocksource=gettimeofday --output-format=json", seconds))
	if err != nil {
		return 0, err
	}
	return parseFio(out)
}

func parseFio(out string) (float64, error) {
	var report struct {
		Jobs []struct {
			Error int
			Write struct{ IOPS float64 }
		}
	}
	if err := json.Unmarshal([]byte(out), &report); err != nil || len(report.Jobs) != 1 || report.Jobs[0].Error != 0 {
		return 0, fmt.Errorf("fio reports no successful job: %.200s", out)
	}
	return report.Jobs[0].Write.IOPS, nil
}

// client returns a command of this computer that connects to a port of the guest. Both iperf3 and pgbench take the port with -p.
func (b *bench) client(ctx context.Context, port int, program string, args ...string) (*exec.Cmd, error) {
	local, err := b.lab.WithKernelTCP(b.congestion).Forward(ctx, b.guestAddress(port))
	if err != nil {
		return nil, err
	}
	cmd := exec.CommandContext(ctx, program, append([]string{"-p", local}, args...)...)
	cmd.Env = append(os.Environ(), "LC_ALL=C", "PGSSLMODE=disable", "PGGSSENCMODE=disable")
	return cmd, nil
}

// iperf measures one stream.
func iperf(guestSends bool) func(context.Context, *bench, int) (float64, error) {
	return func(ctx context.Context, b *bench, seconds int) (float64, error) {
		args := []string{"--client", "127.0.0.1", "--json", "--interval", "0", "--time", strconv.Itoa(seconds)}
		if guestSends {
			args = append(args, "--reverse")
		}
		cmd, err := b.client(ctx, 5201, "iperf3", args...)
		if err != nil {
			return 0, err
		}
		out, err := cmd.CombinedOutput()
		if err != nil {
			return 0, fmt.Errorf("iperf3: %w: %s", err, strings.Join(strings.Fields(string(out)), " "))
		}
		return parseIperf(string(out), guestSends)
	}
}

// parseIperf returns the rate at the receiver, so that bytes in buffers do not count. A guest that receives may have a
// clock that stops, so its time counts only if it is longer than the client's.
func parseIperf(out string, guestSends bool) (float64, error) {
	type sum struct{ Bytes, Seconds float64 }
	var report struct {
		Error string
		End   struct {
			Sent     sum `json:"sum_sent"`
			Received sum `json:"sum_received"`
		}
	}
	if err := json.Unmarshal([]byte(out), &report); err != nil {
		return 0, fmt.Errorf("iperf3's report: %w", err)
	}
	seconds := report.End.Received.Seconds
	if report.Error != "" || seconds <= 0 {
		return 0, fmt.Errorf("iperf3 reports no transfer: %s", report.Error)
	}
	if !guestSends {
		seconds = max(seconds, report.End.Sent.Seconds)
	}
	return report.End.Received.Bytes * 8 / 1e6 / seconds, nil
}

// pgbench reads the rate from progress reports, and then ends the client. Its own time limit would include connecting,
// which at level ft can take all of it.
func pgbench(ctx context.Context, b *bench, seconds int) (float64, error) {
	cmd, err := b.client(ctx, 5432, "pgbench", "-h", "127.0.0.1", "-U", "postgres", "-n", "-N", "-M", "prepared", "-c", "16", "-j", "16", "-T", "3600", "-P", "1", "postgres")
	if err != nil {
		return 0, err
	}
	progress, err := cmd.StderrPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return 0, err
	}
	rate, err := parsePgbench(progress, float64(seconds))
	_, _ = cmd.Process.Kill(), cmd.Wait() // if it has ended by itself, err says why
	return rate, err
}

// parsePgbench returns the mean rate over some seconds. They begin with the first report of a transaction, because each
// client first prepares its statements.
func parsePgbench(progress io.Reader, seconds float64) (float64, error) {
	var from, last, transactions float64
	var other []string
	for lines := bufio.NewScanner(progress); lines.Scan(); {
		var at, tps float64
		_, err := fmt.Sscanf(lines.Text(), "progress: %f s, %f tps", &at, &tps)
		switch {
		case err != nil && strings.Contains(lines.Text(), "error"):
			return 0, errors.New(lines.Text())
		case err != nil:
			other = append(other, lines.Text())
			continue
		case from > 0:
			if transactions += tps * (at - last); at-from >= seconds {
				return transactions / (at - from), nil
			}
		case tps > 0:
			from = at
		}
		last = at
	}
	return 0, fmt.Errorf("pgbench ended early: %s", strings.Join(other, "; "))
}

// redis has each client increment a key of its own, and checks the replies. It sends so many requests at once before it reads
// them. redis-benchmark cannot run for a given time.
func redis(clients, pipeline int) func(context.Context, *bench, int) (float64, error) {
	return func(ctx context.Context, b *bench, seconds int) (float64, error) {
		var connected, done sync.WaitGroup
		var replies atomic.Int64
		var began time.Time
		begin, errs := make(chan struct{}), make([]error, clients)
		connected.Add(clients)
		for i := range clients {
			done.Go(func() {
				c, err := b.newCounter(ctx, i)
				connected.Done()
				<-begin
				for err == nil && time.Since(began).Seconds() < float64(seconds) {
					err = c.increment(pipeline)
					replies.Add(int64(pipeline))
				}
				errs[i] = err
			})
		}
		connected.Wait()
		began = time.Now()
		close(begin)
		done.Wait()
		for _, err := range errs {
			if err != nil {
				return 0, err
			}
		}
		return float64(replies.Load()) / time.Since(began).Seconds(), nil
	}
}

// counter is a connection to Redis that increments one key.
type counter struct {
	conn  *bufio.ReadWriter
	key   int
	value int // 0 until the first reply
}

// newCounter returns a counter that Redis has answered once.
func (b *bench) newCounter(ctx context.Context, key int) (*counter, error) {
	conn, err := b.dialAsClient(ctx, redisPort)
	if err != nil {
		return nil, err
	}
	c := &counter{conn: bufio.NewReadWriter(bufio.NewReader(conn), bufio.NewWriterSize(conn, 64<<10)), key: key}
	return c, c.increment(1)
}

// increment sends some requests at once, and then reads their replies.
func (c *counter) increment(requests int) error {
	for range requests {
		fmt.Fprintf(c.conn, "INCR counter%d\r\n", c.key)
	}
	err := c.conn.Flush()
	for i := 0; i < requests && err == nil; i++ {
		err = c.readReply()
	}
	return err
}

func (c *counter) readReply() error {
	reply, err := c.conn.ReadString('\n')
	if err != nil {
		return fmt.Errorf("reading from Redis: %w", err)
	}
	var value int
	if _, err := fmt.Sscanf(reply, ":%d", &value); err != nil || c.value != 0 && value != c.value+1 {
		return fmt.Errorf("incrementing %d in Redis gave %q", c.value, reply)
	}
	c.value = value
	return nil
}
