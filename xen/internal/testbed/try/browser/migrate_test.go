//go:build browser

package browser

import "testing"

func TestLiveMigrationBelowFT(t *testing.T) {
	t.Parallel()
	b := logIn(t, startPool(t, 0))
	b.visit("#/vm/files")
	b.seeText("main", "Planned move")
	b.click(`[data-action=migrate]`)
	b.seeText(dialog("ready"), "files migrates live")
	b.checkPage("migrate-preview", live)
	b.click(dialog("ready") + ` [data-action=confirm]`)
	b.seeText(dialog("done"), "files now runs on")
}
