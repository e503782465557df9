package daemon

import (
	"context"
	"time"
)

// Calm does nothing.
//
// Deprecated: it slowed down the Go runtime's monitor thread, which gains no throughput on real storage.
func Calm(ctx context.Context, every time.Duration) error { return nil }
