package compat

import (
	"archive/zip"
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/engine"
	"holdfast/engine/model"
	"holdfast/xen/daemon"
	"holdfast/xen/member"
	"holdfast/xen/member/journal"
	"holdfast/xen/pool/policyfile"
)

// TestStoredPoolsAreComplete: each setting and each kind of document that the release has is in a pool that it stored. The lists come
// from the release's source, so what is added later is demanded at the next release.
func TestStoredPoolsAreComplete(t *testing.T) {
	t.Parallel()
	kinds := releasedDocuments(t)
	folder := filepath.Join("testdata", releasedCommit(t))
	files, err := filepath.Glob(filepath.Join(folder, "*.zip"))
	require.NoError(t, err)
	documents, settings := map[string]bool{}, map[string]bool{}
	for _, file := range append(files, folder+".zip") {
		for _, document := range storedDocuments(t, file) {
			name := kinds[kindOf(document.DocumentKey)]
			require.NotEmpty(t, name, "%s has the undeclared document %+v", file, document.DocumentKey)
			isEmpty := slices.Contains([]string{"", "null", "[]", "{}", `{"format":1}`}, document.Data)
			if isEmpty && !strings.HasSuffix(name, "Barrier") { // a barrier never has contents
				continue
			}
			documents[name] = true
			for _, key := range settingsIn(t, name, document) {
				settings[key] = true
			}
		}
	}
	for _, name := range kinds {
		assert.True(t, documents[name], "no stored pool has node.%s", name)
	}
	for _, key := range releasedSettings(t) {
		assert.True(t, settings[key], "no stored pool has the setting %s", key)
	}
}

func releasedSource(t *testing.T, path string) string {
	commit := releasedCommit(t)
	skipWithout(t, commit)
	text, err := exec.Command("git", "-C", repository, "show", commit+":"+path).Output()
	require.NoError(t, err, path)
	return string(text)
}

// releasedSettings returns the keys in the release's reference, which is generated from its table of settings.
func releasedSettings(t *testing.T) (keys []string) {
	row := regexp.MustCompile("(?m)^\\| `([^`]+)` \\|")
	for _, found := range row.FindAllStringSubmatch(releasedSource(t, "docs/reference/settings.md"), -1) {
		keys = append(keys, found[1])
	}
	require.NotEmpty(t, keys)
	return keys
}

// releasedDocuments returns the names of the release's constants for documents, by kindOf.
func releasedDocuments(t *testing.T) map[string]string {
	ownerOrConstant := regexp.MustCompile(`(?m)^\t(?:// Of (?:a|the) (\w+)\.|(Document\w+) += (\d+))`)
	kinds, owner := map[string]string{}, ""
	for _, found := range ownerOrConstant.FindAllStringSubmatch(releasedSource(t, "xen/internal/core/node/documents.go"), -1) {
		if found[1] != "" {
			owner = found[1]
		} else {
			kinds[owner+" "+found[3]] = found[2]
		}
	}
	return kinds
}

// kindOf returns a document's owner and number, such as "VM 14".
func kindOf(key model.DocumentKey) string {
	switch {
	case key.VM != 0:
		return fmt.Sprint("VM ", key.Number)
	case key.Node != model.NoNode:
		return fmt.Sprint("member ", key.Number)
	}
	return fmt.Sprint("pool ", key.Number)
}

// storedDocuments returns the documents with which each member of a stored pool starts. One that was overwritten does not count.
func storedDocuments(t *testing.T, file string) (documents []model.Document) {
	archive, err := zip.OpenReader(file)
	require.NoError(t, err)
	defer archive.Close()
	logs, err := fs.Glob(archive, "*/"+journal.File)
	require.NoError(t, err)
	for _, path := range logs {
		state := t.TempDir()
		for _, name := range []string{journal.File, "identity.json"} {
			data, err := fs.ReadFile(archive, filepath.Join(filepath.Dir(path), name))
			require.NoError(t, err)
			require.NoError(t, os.WriteFile(filepath.Join(state, name), data, 0o600))
		}
		identity, err := member.ReadIdentity(state)
		require.NoError(t, err)
		log, records, err := journal.Open(state)
		require.NoError(t, err)
		require.NoError(t, log.Close())
		restored, err := engine.New(daemon.NewConfig(identity, [model.NumLinks]string{}).Engine, records)
		require.NoError(t, err)
		restored.Step(0, &model.Event{Kind: model.EventStart, ID: math.MaxUint32})
		documents = append(documents, restored.Pool().Documents()...)
	}
	return documents
}

// settingsIn returns the keys of the settings that a document holds.
func settingsIn(t *testing.T, name string, document model.Document) (keys []string) {
	switch name {
	case "DocumentFailureDetection":
		return []string{"failure-detection"}
	case "DocumentLatencyTarget":
		return []string{"latency-target"}
	case "DocumentCheckpointMethod":
		return []string{"checkpoint-method"}
	case "DocumentSettings":
		var settings struct{ Values map[string]string }
		require.NoError(t, json.Unmarshal([]byte(document.Data), &settings))
		return slices.Collect(maps.Keys(settings.Values))
	case "DocumentPolicies":
		var policies policyfile.Policies
		require.NoError(t, json.Unmarshal([]byte(document.Data), &policies))
		for _, owners := range []map[string]policyfile.Settings{policies.Hosts, policies.Groups, policies.VMs} {
			for _, values := range owners {
				keys = slices.AppendSeq(keys, maps.Keys(values))
			}
		}
	}
	return keys
}
