package access

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestHashesTakeTurnsAndRest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, begin := newHasher(), time.Now()
		var starts []time.Duration
		work := func() {
			starts = append(starts, time.Since(begin))
			time.Sleep(time.Second)
		}
		var callers sync.WaitGroup
		for range 3 {
			callers.Go(func() { assert.NoError(t, h.run(t.Context(), work)) })
		}
		synctest.Wait()
		impatient, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		assert.ErrorIs(t, h.run(impatient, work), context.DeadlineExceeded)
		callers.Wait()
		assert.Equal(t, []time.Duration{0, 2 * time.Second, 4 * time.Second}, starts)
	})
}

// The secret, the time and the code are a test vector of RFC 6238, appendix B.
func TestCodeIsValidForThreeSteps(t *testing.T) {
	const secret, at, step = "GEZDGNBVGY3TQOJQGEZDGNBVGY3TQOJQ", 1234567890, 41152263
	for offset, want := range map[int64]int64{-31: 0, -30: step, 0: step, 59: step, 60: 0} {
		assert.Equal(t, want, stepOf("005 924", secret, time.Unix(at+offset, 0)), offset)
	}
	for _, code := range []string{"", "5924", "005925", "89005924"} {
		assert.Zero(t, stepOf(code, secret, time.Unix(at, 0)), code)
	}
}
