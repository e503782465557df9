package member

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"holdfast/xen/member/link"
)

// cloneFile marks a machine that was refused as a clone of a live member. It holds the link.Refusal, in JSON.
const cloneFile = "clone"

// ClonePath returns where a state folder has that mark.
func ClonePath(folder string) string { return filepath.Join(folder, cloneFile) }

// MarkClone records durably that this machine is a clone, so that it stays out after a reboot too.
func MarkClone(folder string, r link.Refusal) error {
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return ReplaceFile(ClonePath(folder), append(text, '\n'), 0o600)
}

// ReadClone returns what MarkClone has recorded, or nil.
func ReadClone(folder string) (*link.Refusal, error) {
	text, err := os.ReadFile(ClonePath(folder))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	r := &link.Refusal{}
	if err == nil {
		err = json.Unmarshal(text, r)
	}
	if err != nil {
		return nil, fmt.Errorf("%s marks this machine as a clone of a member, and cannot be read: %w", ClonePath(folder), err)
	}
	return r, nil
}
