package compat

import (
	"cmp"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/disk/claim"
	"holdfast/xen/disk/device"
)

// identitiesFile has the identity of each file and folder of a stored pool. Hosts recognize their disks by inode and time of creation,
// which unpacking cannot restore. TestUpgradeInPlace checks that releases agree on the identity of one and the same file.
const identitiesFile = "identities.json"

func storeIdentities(t *testing.T, folder string) {
	identities := map[string]string{}
	require.NoError(t, fs.WalkDir(os.DirFS(folder), ".", func(name string, _ fs.DirEntry, err error) error {
		require.NoError(t, err)
		identities[name], err = claim.System().Identify(filepath.Join(folder, name))
		return err
	}))
	text, err := json.Marshal(identities)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(folder, identitiesFile), text, 0o600))
}

// storedIdentities returns the identities that the files of an unpacked pool had, by those that they have now.
func storedIdentities(t *testing.T, folder string) map[string]string {
	text, err := os.ReadFile(filepath.Join(folder, identitiesFile))
	if errors.Is(err, fs.ErrNotExist) { // releases before f1f78d1d claim no disks
		return nil
	}
	require.NoError(t, err)
	var byName map[string]string
	require.NoError(t, json.Unmarshal(text, &byName))
	stored := map[string]string{}
	for name, identity := range byName {
		now, err := claim.System().Identify(filepath.Join(folder, name))
		require.NoError(t, err)
		stored[now] = identity
	}
	return stored
}

// unpackedDisks are this machine's files, with their stored identities.
type unpackedDisks struct {
	device.Opener
	claim.Finder
	stored map[string]string
}

func newUnpackedDisks(stored map[string]string) device.Opener {
	return &unpackedDisks{device.System, claim.System(), stored}
}

func (d *unpackedDisks) Identify(path string) (string, error) {
	now, err := d.Finder.Identify(path)
	return cmp.Or(d.stored[now], now), err
}
