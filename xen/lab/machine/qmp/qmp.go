// Package qmp is the former path of holdfast/xen/qmp. It only forwards.
//
// Deprecated: Use holdfast/xen/qmp.
package qmp

import (
	"context"

	"holdfast/xen/qmp"
)

// The types of holdfast/xen/qmp.
type (
	Client = qmp.Client
	Error  = qmp.Error
	Event  = qmp.Event
)

// ErrClosed is qmp.ErrClosed of holdfast/xen/qmp.
var ErrClosed = qmp.ErrClosed

// Dial calls Dial of holdfast/xen/qmp.
func Dial(ctx context.Context, path string) (*Client, error) { return qmp.Dial(ctx, path) }
