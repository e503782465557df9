package dom0

import (
	"context"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/xen/dom0/xenstore"
)

func hungStore() *xenstore.Store {
	here, there := net.Pipe()
	go func() { _, _ = io.Copy(io.Discard, there) }()
	return xenstore.Use(here)
}

func TestPatienceMultipliesTheTimeForXenstore(t *testing.T) {
	for patience, want := range map[int]time.Duration{0: 10 * time.Second, 5: 50 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			h, began := &Dom0{store: hungStore()}, time.Now()
			defer h.store.Close()
			h.BePatient(patience)
			defer h.BePatient(1)
			require.ErrorIs(t, h.checkpointStore().Resumed(7), os.ErrDeadlineExceeded)
			require.Equal(t, want, time.Since(began))
		})
	}
}

func TestAwaitXenstore(t *testing.T) {
	for failure, waits := range map[error]bool{nil: true, syscall.EAGAIN: true, syscall.ENOENT: false} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			awaitStore(ctx, func() (*xenstore.Store, error) {
				if failure != nil {
					return nil, failure
				}
				return hungStore(), nil
			})
			require.Equal(t, waits, ctx.Err() != nil, failure)
		})
	}
}
