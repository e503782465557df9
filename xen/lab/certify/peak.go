package certify

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// peakEvery is how often hosts are asked for their daemons' peaks, in real time. The kernel forgets a peak with its process, and faults end
// processes. Short scripts, which measure pauses, are not disturbed.
const peakEvery = time.Minute

// printPeaks is shell text that prints the most memory that each such process has had, in KB.
const printPeaks = processes + `
for p in $(processes '%s'); do
	while read name value unit; do
		if [ "$name" = VmHWM: ]; then echo $value; fi
	done </proc/$p/status
done
`

// watchPeak looks at the daemons' memory until ctx ends.
func (r *run) watchPeak(ctx context.Context) {
	if !r.driver.Members() || r.opt.Brief {
		return
	}
	for {
		select {
		case <-time.After(peakEvery):
			r.lookAtPeak(ctx)
		case <-ctx.Done():
			return
		}
	}
}

// lookAtPeak asks the hosts that can answer. One that fails meanwhile has nothing to tell.
func (r *run) lookAtPeak(ctx context.Context) int {
	peakKB := 0
	ctx, cancel := context.WithTimeout(ctx, peakEvery)
	defer cancel()
	for _, host := range r.pool.Hosts() {
		if !r.reachable(host) {
			continue
		}
		said, _ := r.pool.Shell(ctx, host, fmt.Sprintf(printPeaks, r.driver.Daemon()))
		for word := range strings.FieldsSeq(said) {
			kb, _ := strconv.Atoi(word)
			peakKB = max(peakKB, kb)
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.peakKB = max(r.peakKB, peakKB)
	return r.peakKB
}

// tellPeak looks a last time, and notes the result.
func (r *run) tellPeak(ctx context.Context) {
	if r.driver.Members() {
		r.note("no daemon of a host had more than %d MB, checkpoints included", (r.lookAtPeak(ctx)+1023)>>10)
	}
}
