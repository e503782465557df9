package toolstack

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Which processes watch over the domain db, which has the number 7?
func TestWatchers(t *testing.T) {
	const xl = "/usr/lib/xen-4.17/bin/xl"
	waits := func(name, domain string) string {
		return "Waiting for domain " + name + " (domid " + domain + ") to die [pid 4711]\n"
	}
	for _, c := range []struct {
		why, program, log, logged, command string
		want                               bool
	}{
		{"created", xl, "xl-db.log", waits("db", "7"), "", true},
		{"migrated in", xl, "xl-db--incoming.log", waits("db--incoming", "7"), "", true},
		{"renamed", xl, "xl-old.log", waits("old", "7"), "", true},
		{"rebooted", xl, "xl-old.log", waits("old", "3") + "Done. Rebooting now\n" + waits("old", "7"), "", true},
		{"Xen was upgraded", xl + " (deleted)", "xl-db.log", waits("db", "7"), "", true},
		{"the log was emptied", xl, "xl-db--incoming.log", "", "", true},
		{"the log was rotated away", xl, "xl-db.log.1 (deleted)", "", "", true},
		{"in the foreground", xl, "terminal", "", "xl create -F db.cfg", true},
		{"in the foreground, under another name", xl, "terminal", "", "xl create -F db.cfg name='web'", false},
		{"only at the console", xl, "terminal", "", "xl create -c db.cfg", false},
		{"another guest that once had the name", xl, "xl-db.log.1", waits("db", "5"), "", false},
		{"another guest", xl, "xl-db2.log", "", "", false},
		{"another process of a shared log", xl, "boot.log", strings.Replace(waits("db", "7"), "4711", "12", 1), "", false},
		{"another program", "/usr/bin/tail", "xl-db.log", waits("db", "7"), "", false},
	} {
		proc, files := t.TempDir(), t.TempDir()
		folder := filepath.Join(proc, "4711")
		require.NoError(t, os.MkdirAll(folder+"/fd", 0o700))
		for path, text := range map[string]string{
			files + "/" + c.log: c.logged, files + "/db.cfg": "name = 'db'", folder + "/cmdline": strings.ReplaceAll(c.command, " ", "\x00") + "\x00",
		} {
			require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
		}
		for link, target := range map[string]string{"exe": c.program, "fd/2": files + "/" + c.log, "cwd": files} {
			require.NoError(t, os.Symlink(target, filepath.Join(folder, link)))
		}
		found, err := watchers(proc, "db", 7)
		require.NoError(t, err)
		require.Equal(t, c.want, len(found) == 1 && found[0] == 4711, c.why)
	}
}
