//go:build browser

package browser

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/chromedp/cdproto/browser"
	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"
)

func TestRecoveryKeyAndIncrementalBackup(t *testing.T) {
	t.Parallel()
	p, downloads := startPool(t, 0), t.TempDir()
	b := logIn(t, p)
	b.downloadTo(downloads)
	b.Visit("#/backups")
	b.Click(`[data-action=create-key]`)
	b.SeeText(dialog("ready"), "nobody can restore them")
	b.confirm("The browser saves it")
	var key []byte
	require.Eventually(t, func() bool {
		if files, _ := filepath.Glob(filepath.Join(downloads, "*.key")); len(files) == 1 {
			key, _ = os.ReadFile(files[0])
		}
		return len(key) > 0
	}, time.Minute, 100*time.Millisecond)
	b.preview(`[data-action=add-backup-key]`, map[string]string{"key": string(key)}, "recovery key")
	b.carryOut("")
	b.SeeText("main", "Incremental backups need the key")

	const usb = `[data-card=usb] `
	b.preview(`[data-action=set-destination]`, map[string]string{"destination": "usb", "folder": p.BackupRoot()}, "usb")
	b.Screenshot("add-incremental-destination")
	b.carryOut("")
	b.SeeText(usb, "Backups are incremental and encrypted.")
	b.preview(`[data-action=store-backup]`, map[string]string{"vm": "db", "destination": "usb"}, "db to usb")
	b.carryOut("")
	b.SeeText(usb+`tbody tr`, "-1-manual")
	b.checkPage("incremental-backups", live)
}

func (b *tab) downloadTo(folder string) {
	_, err := chromedp.Call(b.Context, browser.SetDownloadBehavior, browser.SetDownloadBehaviorParams{
		Behavior: browser.SetDownloadBehaviorBehaviorAllow, DownloadPath: folder, BrowserContextID: chromedp.FromContext(b.Context).BrowserContextID,
	})
	require.NoError(b.T, err)
}
