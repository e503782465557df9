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
	b.addToAnswers("migration", map[string]any{"copiedPercent": 37}) // a simulated guest is copied at once
	b.click(dialog("ready") + ` [data-action=confirm]`)
	b.see(`dialog[open] progress[aria-label="Migration of files"][value="37"]`)
	b.seeText(dialog("done"), "files now runs on")
}
