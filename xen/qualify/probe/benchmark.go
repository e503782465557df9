package probe

import (
	"compress/flate"
	"fmt"
	"io"
	"math/rand/v2"
	"time"
)

// benchmarkTime is by the guest's clock. Its caller measures the real one.
const benchmarkTime = 2 * time.Second

// repeatWork repeats a step for benchmarkTime, and returns the sum of what it has done.
func repeatWork(step func() (int, error)) (work int64, err error) {
	for began := time.Now(); err == nil && time.Since(began) < benchmarkTime; {
		var n int
		n, err = step()
		work += int64(n)
	}
	return work, err
}

// compress returns how many bytes of text one CPU has compressed.
func compress() (int64, error) {
	w, err := flate.NewWriter(io.Discard, flate.DefaultCompression)
	if err != nil {
		return 0, err
	}
	random := rand.New(rand.NewPCG(1, 1))
	var text []byte
	return repeatWork(func() (int, error) {
		for text = text[:0]; len(text) < 16<<10; {
			text = fmt.Append(text, random.IntN(10_000), " ")
		}
		return w.Write(text)
	})
}

// writePages returns how many single pages were written, each after the one before was durable.
func (f *verifiedFile) writePages() (int64, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return repeatWork(func() (int, error) { return 1, f.write(rand.IntN(filePages), 1) })
}
