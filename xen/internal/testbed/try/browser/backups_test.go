//go:build browser

package browser

import (
	"testing"

	"github.com/chromedp/chromedp/kb"
)

func TestBackupSchedule(t *testing.T) {
	t.Parallel()
	const card = `[data-card=Backups]`
	b := logIn(t, startPool(t, 0))
	schedule := func(key, value, preview string) {
		t.Helper()
		b.click(card + ` button`)
		b.see(dialog("edit"))
		evaluate[bool](b, `{
			const field = document.querySelector("dialog[open] form").elements[%s];
			field.value = %s;
			field.dispatchEvent(new Event("input", {bubbles: true}));
			true
		}`, key, value)
		b.click(dialog("edit") + ` [data-action=check]`)
		b.seeText("dialog[open]", preview)
	}
	confirm := func() {
		t.Helper()
		b.click(dialog("ready") + ` [data-action=confirm]`)
		b.see(dialog("done"))
		b.press(kb.Escape)
	}
	b.visit("#/vm/files")
	b.seeText(card, "No schedule")

	schedule("backup-to", "nas", "backup-to=nas")
	b.checkPage("backup-dialog", live)
	confirm()
	b.seeText("#last-backup", "s ago")
	b.seeText("#last-verified", ":") // a time of day
	b.seeText(card, "Every 24 h from 02:00 to nas, keeping 7")

	schedule("backup-keep", "1", "the console may not")
	b.press(kb.Escape)

	schedule("backup-to", "tape", "Backups fail on a")
	confirm()
	b.seeText(card, "Cannot store in tape on a: holdfast.toml has no [backups.tape].")
	b.checkPage("backup-failing", live)
}
