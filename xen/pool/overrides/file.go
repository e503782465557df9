package overrides

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
)

// File is the name, in the state directory, of what a member knows and has not published yet.
const File = "overridden.json"

// unpublished is the content of that file.
type unpublished struct {
	Format int `json:"format"`
	// Replaced is a snapshot of the pool's state from before the log was emptied, until there is a new state to compare it with.
	Replaced []byte   `json:"replaced,omitempty"`
	Changes  []Change `json:"changes,omitempty"`
	// Revoking has snapshots of replaced states, until their revocations have been repeated.
	Revoking [][]byte `json:"revoking,omitempty"`
}

func readFile(path string) (unpublished, error) {
	content := unpublished{Format: format}
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return content, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &content)
	}
	if err == nil && content.Format != format {
		err = fmt.Errorf("it has format %d, and this release reads format %d", content.Format, format)
	}
	if err != nil {
		return unpublished{Format: format}, fmt.Errorf("read %s: %w", path, err)
	}
	return content, nil
}
