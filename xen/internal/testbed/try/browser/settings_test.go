//go:build browser

package browser

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"

	"holdfast/xen/internal/base/setting"
)

func TestSettingsComeFromTheTable(t *testing.T) {
	t.Parallel()
	b := logIn(t, startPool(t, 0))
	var offered []string
	for _, route := range []string{"#/settings", "#/settings/access", "#/host/a", "#/vm/db"} {
		b.visit(route)
		actions := evaluate[[]string](b, `[...document.querySelectorAll("[data-action]")].map(e => e.dataset.action)
			.filter(action => /^(set|latency|checkpoint)/.test(action))`)
		for _, action := range actions {
			b.click(fmt.Sprintf(`[data-action=%s]`, action))
			b.see(dialog("edit"))
			offered = append(offered, evaluate[[]string](b, `[...document.querySelectorAll("dialog [name]")].map(e => e.name)`)...)
			b.screenshot(action)
			b.click(`[data-action=close]`)
		}
	}
	for _, s := range setting.In(setting.Pool | setting.Member | setting.VM) {
		assert.Contains(t, offered, s.Name)
	}

	b.click(`[data-action=latency-target]`)
	b.seeText(dialog("edit"), setting.Find(setting.VM, "latency-target").Type.Range)
	b.click(`[name=latency-target]`)
	b.press("40")
	b.click(`[data-action=check]`)
	b.click(dialog("ready") + ` [data-action=confirm]`)
	b.seeText(`[data-card=Settings]`, "40 ms")
}
