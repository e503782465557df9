//go:build browser

package browser

import (
	"path/filepath"
	"testing"

	"github.com/chromedp/chromedp/kb"

	"holdfast/xen/member"
	"holdfast/xen/testbed/try"
)

func TestBackupSchedule(t *testing.T) {
	t.Parallel()
	const card = `[data-card=Backups]`
	missing := filepath.Join(t.TempDir(), "missing")
	b := logIn(t, startPoolWith(t, try.Options{Backups: member.Destinations{"tape": {Folder: missing}}}))
	schedule := func(key, value, preview string) {
		t.Helper()
		b.Click(card + ` button`)
		b.Until(`!!document.querySelector(%s)`, dialog("edit")+` option[value=nas]`)
		evaluate[bool](b, `{
			const field = document.querySelector("dialog[open] form").elements[%s];
			field.value = %s;
			field.dispatchEvent(new Event("input", {bubbles: true}));
			true
		}`, key, value)
		b.Click(dialog("edit") + ` [data-action=check]`)
		b.SeeText("dialog[open]", preview)
	}
	confirm := func() {
		t.Helper()
		b.Click(dialog("ready") + ` [data-action=confirm]`)
		b.See(dialog("done"))
		b.Press(kb.Escape)
	}
	b.Visit("#/vm/files")
	b.SeeText(card, "No schedule")

	schedule("backup-to", "nas", "backup-to=nas")
	b.checkPage("backup-dialog", live)
	confirm()
	b.SeeText("#last-backup", "s ago")
	b.SeeText("#last-verified", ":") // a time of day
	b.SeeText(card, "Every 24 h from 02:00 to nas, keeping 7")

	schedule("backup-keep", "1", "the console may not")
	b.Press(kb.Escape)

	schedule("backup-to", "tape", "Backups fail on a")
	confirm()
	b.SeeText(card, "Cannot store in tape on a: "+missing+": no such file or directory.")
	b.checkPage("backup-failing", live)
}
