package qualify

import (
	"context"
	"fmt"
	"time"

	"holdfast/reports"
	"holdfast/xen/qualify/service"
)

// benchmarkTime is how long each of the network's benchmarks lasts, like those in the guest.
const benchmarkTime = 2 * time.Second

// measure adds what the guest achieves now to the report. It must run on the partner. All times are this host's, because the guest's
// clock may stand still during checkpoints.
func (s *session) measure(ctx context.Context, level, method string) error {
	s.Say("measuring the guest's speed at level " + level)
	g, cost := s.guest, reports.Cost{Guest: s.guest.kind, Level: level, Method: method}
	ctx, cancel := context.WithTimeout(ctx, readyLimit)
	defer cancel()
	rate := func(command string) (float64, error) {
		r, err := g.ask(ctx, readyLimit, "rest", "release", command)
		return float64(r.Work) / r.answered.Sub(r.asked).Seconds(), err
	}
	var err error
	if cost.CompressBytesPerSecond, err = rate("compress"); err == nil {
		cost.FlushesPerSecond, err = rate("flush")
	}
	if err == nil {
		cost.RoundTripNS, err = g.roundTrip(ctx)
	}
	if err == nil {
		cost.DownloadBytesPerSecond, err = g.download(ctx)
	}
	if err == nil {
		_, err = g.ask(ctx, readyLimit, "load", "hold")
	}
	if err != nil {
		return fmt.Errorf("measuring the guest's speed at level %s: %w", level, withoutAddress(err))
	}
	s.report.Qualification.Costs = append(s.report.Qualification.Costs, cost)
	return nil
}

// roundTrip returns the median.
func (g *guest) roundTrip(ctx context.Context) (int64, error) {
	conn, err := g.open(ctx, service.EchoPort)
	var samples []int64
	for end := time.Now().Add(benchmarkTime); err == nil && time.Now().Before(end) && len(samples) < 1000; {
		began := time.Now()
		err = echo(conn, 64)
		samples = append(samples, int64(time.Since(began)))
	}
	return reports.Distribute(samples).Median, err
}

func (g *guest) download(ctx context.Context) (bytesPerSecond float64, err error) {
	conn, err := g.open(ctx, service.DownloadPort)
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	began, total, buffer := time.Now(), 0, make([]byte, 1<<20)
	for _, err = conn.Write(make([]byte, 8)); err == nil && time.Since(began) < benchmarkTime; {
		var n int
		n, err = conn.Read(buffer)
		total += n
	}
	return float64(total) / time.Since(began).Seconds(), err
}
