package convert

import (
	"bytes"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

func TestPipelineBoundsMemoryAndProcessors(t *testing.T) {
	for blockBytes, ahead := range map[int]int32{sector: 64, 64 << 10: 64, 256 << 10: 16, 1 << 20: 4} {
		synctest.Test(t, func(t *testing.T) {
			const blocks = 100
			var read, started atomic.Int32
			p, stalled, done := newPipeline(blockBytes), make(chan struct{}), make(chan error)
			go func() {
				for range blocks {
					s, _ := p.read(bytes.NewReader([]byte{1}), 1) // no job fails
					read.Add(1)
					p.run(s, func() error {
						started.Add(1)
						<-stalled
						return nil
					})
				}
				done <- p.finish(nil)
			}()
			synctest.Wait()
			whileStalled := []int32{read.Load(), started.Load()}
			close(stalled)
			require.NoError(t, <-done)
			require.Equal(t, []int32{ahead, pipelineJobs}, whileStalled, "blocks of %d bytes", blockBytes)
			require.EqualValues(t, blocks, started.Load())
		})
	}
}
