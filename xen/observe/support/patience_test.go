package support

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"holdfast/xen/api/bundle"
)

func TestAPatientMemberWaitsLongerForItsFiles(t *testing.T) {
	source := func(takes time.Duration) bundle.Source {
		return bundle.Source{Read: func(ctx context.Context) ([]byte, error) {
			select {
			case <-time.After(takes):
				return []byte("x"), nil
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}}
	}
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		files := collect(t.Context(), []bundle.Source{source(time.Hour), source(2 * bundle.Timeout)}, 20)
		assert.Equal(t, "it could not be read in time", files[0].Error)
		assert.Equal(t, "x", string(files[1].Content))
		assert.Equal(t, maxReadTime, time.Since(began))
	})
}
