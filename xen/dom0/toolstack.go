package dom0

import (
	"context"
	"errors"
	"syscall"
	"time"

	"holdfast/xen/dom0/xenstore"
)

// xlCheckInterval is how long it counts that xl has worked. Starting it costs far more than a request to xenstore.
const xlCheckInterval = time.Minute

// CheckToolstack implements hypervisor.Hypervisor. It only reads, because oxenstored logs every write.
func (h *Dom0) CheckToolstack(ctx context.Context) error {
	if _, err := h.store.List("/local"); err != nil {
		return err
	}
	if time.Since(h.xlWorked) < xlCheckInterval {
		return nil
	}
	if _, err := h.tools.Info(ctx); err != nil {
		return err
	}
	h.xlWorked = time.Now()
	return nil
}

// AwaitXenstore waits while xenstored hangs, as Open would. It leaves any other failure for Open to report.
func AwaitXenstore(ctx context.Context) { awaitStore(ctx, xenstore.Open) }

func awaitStore(ctx context.Context, open func() (*xenstore.Store, error)) {
	store, err := open()
	for errors.Is(err, syscall.EAGAIN) && ctx.Err() == nil { // other clients have filled the socket's backlog
		time.Sleep(time.Second)
		store, err = open()
	}
	if err != nil {
		return
	}
	defer store.Close()
	defer context.AfterFunc(ctx, func() { _ = store.Close() })()
	_, _ = store.List("/local") // any answer will do
}
