//go:build browser

package browser

import (
	"testing"

	"holdfast/xen/testbed/chromium"
)

const limit = chromium.Limit

var dialog, setupStep = chromium.Dialog, chromium.SetupStep

func TestMain(m *testing.M) {
	m.Run()
	chromium.Close()
}

// tab adds the steps that only this package's tests take.
type tab struct{ *chromium.Tab }

func newTab(t testing.TB) *tab { return &tab{chromium.NewTab(t)} }

func evaluate[T any](b *tab, expression string, arguments ...any) T {
	b.T.Helper()
	return chromium.Evaluate[T](b.Tab, expression, arguments...)
}
