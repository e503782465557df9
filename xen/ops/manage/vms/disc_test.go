package vms

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"holdfast/xen/testbed/memory"
)

func TestDiscFingerprint(t *testing.T) {
	folder := t.TempDir()
	fingerprint := func(data []byte) (string, error) {
		path := filepath.Join(folder, "disc.iso")
		require.NoError(t, os.WriteFile(path, data, 0o600))
		return discFingerprint(path)
	}
	image := append(memory.DiscImage("debian"), "files"...)
	want, err := fingerprint(image)
	require.NoError(t, err)
	for what, data := range map[string][]byte{"another image": append(memory.DiscImage("fedora"), "files"...), "a partial copy": image[:len(image)-1]} {
		got, err := fingerprint(data)
		require.NoError(t, err)
		assert.NotEqual(t, want, got, what)
	}
	_, err = fingerprint(image[:100])
	assert.ErrorContains(t, err, "not an ISO image")

	pipe := filepath.Join(folder, "pipe.iso")
	require.NoError(t, unix.Mkfifo(pipe, 0o600))
	_, err = discFingerprint(pipe)
	assert.ErrorContains(t, err, "not an ISO image", "opening it would block")
}
