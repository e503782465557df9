// Package reference keeps the generated pages of docs/reference equal to the tables in the code. Only tests import it.
package reference

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// notice begins every page.
const notice = "<!-- Generated from the code by \"make reference\". Do not edit. -->\n\n"

// Check fails unless the page with a name, such as "events.md", has the text. With HOLDFAST_UPDATE=1 it writes the page.
func Check(t *testing.T, name, text string) {
	t.Helper()
	CheckFile(t, "docs/reference/"+name, notice+text)
}

// CheckFile is Check for any generated file. name is its path in the module.
func CheckFile(t *testing.T, name, text string) {
	t.Helper()
	path := filepath.Join(root(t), name)
	if os.Getenv("HOLDFAST_UPDATE") == "1" {
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o755))
		require.NoError(t, os.WriteFile(path, []byte(text), 0o644))
	}
	page, err := os.ReadFile(path)
	require.NoError(t, err, "run: make reference")
	require.Equal(t, text, string(page), "%s is out of date; run: make reference", name)
}

// root returns the module's folder.
func root(t *testing.T) string {
	folder, err := os.Getwd()
	require.NoError(t, err)
	for {
		if _, err := os.Stat(filepath.Join(folder, "go.mod")); err == nil {
			return folder
		}
		require.NotEqual(t, folder, filepath.Dir(folder), "the test runs outside the module")
		folder = filepath.Dir(folder)
	}
}
