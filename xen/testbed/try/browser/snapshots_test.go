//go:build browser

package browser

import (
	"fmt"
	"testing"
	"time"

	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/xen/api"
)

// preview opens a dialog, fills in its fields, and waits for a dry run that has a text.
func (b *tab) preview(button string, values map[string]string, text string) {
	b.T.Helper()
	b.Click(button)
	b.See(dialog("edit"))
	for name, value := range values {
		evaluate[string](b, `document.querySelector(%s).value = %s`, fmt.Sprintf("dialog [name=%s]", name), value)
	}
	b.Click(`dialog [data-action=check]`)
	b.SeeText(dialog("ready"), text)
}

// carryOut confirms a dialog, by typing a name unless that is empty, and waits until the page has the result.
func (b *tab) carryOut(name string) {
	b.T.Helper()
	if name != "" {
		b.See(live + ` [data-action=confirm]:disabled`)
		assert.Contains(b.T, evaluate[string](b, `document.querySelector("input[name=confirm]").labels[0]?.textContent ?? ""`), name)
		b.Click(`input[name=confirm]`)
		b.Press(name)
	}
	b.Click(dialog("ready") + ` [data-action=confirm]`)
	b.See(dialog("done"))
	b.Press(kb.Escape)
	evaluate[bool](b, `import("/core/live.js").then(live => !!(window.poolTime = live.poolTime))`)
	b.Until(`poolTime() > %s`, time.Now().UnixMilli())
}

func TestSnapshotFromTakeToDelete(t *testing.T) {
	t.Parallel()
	const snapshot = `[data-snapshot=before-patch] `
	p := startPool(t, 0)
	link, err := p.Member("w").Link(t.Context(), "nurse", api.Operator)
	require.NoError(t, err)
	operator := open(t, link)
	operator.Visit("#/vm/db")
	operator.preview(`[data-action=take-snapshot]`, map[string]string{"snapshot": "before-patch", "note": "PostgreSQL 17.2", "days": "7"}, "after 7 days")
	assert.Zero(t, operator.Count(snapshot), "nothing happens before the confirmation")
	operator.carryOut("")
	operator.Click(snapshot + `[data-action=revert-snapshot]`)
	operator.See(dialog("denied"))

	b := logIn(t, p)
	b.Visit("#/vm/db")
	b.SeeText(snapshot, "a and b")
	b.SeeText(snapshot, "Expires")
	b.preview(snapshot+`[data-action=revert-snapshot]`, nil, "before-patch")
	b.checkPage("revert", live)
	b.carryOut("db")
	assert.Equal(t, 2, b.Count(`[data-snapshot]`), "the present disks are kept")
	b.checkPage("snapshots", live)

	b.preview(snapshot+`[data-action=clone-vm]`, map[string]string{"vm": "db-test"}, "db-test")
	b.Screenshot("clone")
	b.carryOut("")
	awaitLevel(t, p.Member("a"), "db-test", "none")

	b.Click(snapshot + `[data-action=delete-snapshot]`)
	b.carryOut("db")
	assert.Zero(t, b.Count(snapshot))
	assert.Equal(t, 1, b.Count(`[data-snapshot]`))
}

func TestBackUpAndRestore(t *testing.T) {
	t.Parallel()
	const usb = `[data-card=usb] `
	p := startPool(t, 0)
	b := logIn(t, p)
	b.Visit("#/vm/db")
	b.Click(`[data-card=Backups] a`)
	b.preview(`[data-action=set-destination]`, map[string]string{"destination": "usb", "folder": p.BackupRoot()}, "usb")
	b.Screenshot("add-destination")
	b.carryOut("")
	b.SeeText(usb, "No backups found")
	b.preview(`[data-action=store-backup]`, map[string]string{"destination": "usb"}, "db to usb")
	b.carryOut("")
	b.See(usb + `tbody tr`)
	b.checkPage("backups", live)

	b.preview(usb+`[data-action=restore-as-new]`, map[string]string{"vm": "db-old"}, "db-old")
	b.Screenshot("restore-as-new")
	b.carryOut("")
	awaitLevel(t, p.Member("a"), "db-old", "none")
	b.preview(usb+`[data-action=restore-backup]`, nil, "kept as a snapshot")
	b.Screenshot("restore")
	b.carryOut("db")

	b.Click(usb + `[data-action=remove-destination]`)
	b.carryOut("")
	b.Until(`!document.querySelector(%s)`, usb)
	b.Visit("#/vm/db")
	b.See(`[data-snapshot]`) // of the disks that the restore has replaced
}
