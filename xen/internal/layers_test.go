package internal_test

import (
	"go/build"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// layers are the folders of xen/internal, the lowest first. xen/README.md describes them.
var layers = []string{"base", "gueststate", "core", "vm", "pool", "web", "observe", "ops", "testbed"}

// restricted are packages that only some layers or packages may import, with the reason. The test bed may import them all.
var restricted = map[string]struct{ to, because string }{
	"holdfast/xen/daemon":      {"", "no part knows the daemon"},
	"holdfast/xen/dom0":        {"", "the parts reach Xen through package hypervisor"},
	"holdfast/xen/disk/kernel": {"", "disks are attached through volume.Attacher"},
	"holdfast/xen/plug":        {"", "guests' traffic is controlled through guestnet.Network"},
	"holdfast/xen/xlcfg":       {"vm/guestconfig", "the others must work with any toolstack"},
	"holdfast/xen/disk/nbd":    {"vm/volume vm/sharedstorage", "they alone serve disks"},
	"holdfast/xen/api/holdfast/v1": {
		"ops observe web core/events pool/operations base/bundle", "the API's schema must be free to change without touching replication",
	},
	"holdfast/xen/internal/ops/manage": {
		"", "the commands use the other parts, such as ops/replace, which must be able to continue without a command",
	},
	"holdfast/sim": {"", "what both runners share belongs in engine/runner"},
}

// packages returns those below xen/internal, by their folder.
func packages(t *testing.T) map[string]*build.Package {
	all := map[string]*build.Package{}
	require.NoError(t, filepath.WalkDir(".", func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.IsDir() {
			if p, _ := build.ImportDir(path, 0); len(p.GoFiles) > 0 {
				all[filepath.ToSlash(path)] = p
			}
		}
		return err
	}))
	require.NotEmpty(t, all)
	return all
}

func layerOf(folder string) string {
	if folder == "archive" || folder == "vlan" {
		return "base"
	}
	layer, _, _ := strings.Cut(folder, "/")
	return layer
}

func TestImportsPointDown(t *testing.T) {
	for folder, p := range packages(t) {
		layer := layerOf(folder)
		require.Contains(t, layers, layer, "%s is in no layer", folder)
		assert.NotEmpty(t, p.Doc, "%s has no package comment", folder)
		for _, path := range p.Imports {
			if other, is := strings.CutPrefix(path, "holdfast/xen/internal/"); is {
				assert.LessOrEqual(t, slices.Index(layers, layerOf(other)), slices.Index(layers, layer), "%s must not import %s", folder, other)
			}
			if r, is := restricted[path]; is && layer != "testbed" {
				allowed := strings.Fields(r.to)
				assert.True(t, slices.Contains(allowed, layer) || slices.Contains(allowed, folder), "%s must not import %s: %s", folder, path, r.because)
			}
		}
	}
}

func TestDaemonHasNoTestBed(t *testing.T) {
	wiring, err := build.ImportDir("../daemon", 0)
	require.NoError(t, err)
	for _, path := range wiring.Imports {
		assert.NotContains(t, path, "/testbed/")
	}
}
