package bundle

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestConfigFileHasNoPartOfAPassword(t *testing.T) {
	path := filepath.Join(t.TempDir(), "holdfast.toml")
	require.NoError(t, os.WriteFile(path, []byte(`command = "upload ftp://backup:s3c#r3t@nas/db" # a note`), 0o600))
	text, err := ConfigFile(path).Read(t.Context())
	require.NoError(t, err)
	require.Equal(t, `command = "upload ftp://(hidden)@nas/db" `, string(text))
}
