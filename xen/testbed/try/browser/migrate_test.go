//go:build browser

package browser

import "testing"

func TestLiveMigrationBelowFT(t *testing.T) {
	t.Parallel()
	b := logIn(t, startPool(t, 0))
	b.Visit("#/vm/files")
	b.SeeText("main", "Planned move")
	b.Click(`[data-action=migrate]`)
	b.SeeText(dialog("ready"), "files migrates live")
	b.checkPage("migrate-preview", live)
	b.addToAnswers("migration", map[string]any{"copiedPercent": 37}) // a simulated guest is copied at once
	b.Click(dialog("ready") + ` [data-action=confirm]`)
	b.See(`dialog[open] progress[aria-label="Migration of files"][value="37"]`)
	b.SeeText(dialog("done"), "files now runs on")
}
