package xen_test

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

// layers are the folders of xen, the lowest first. README.md describes them.
var layers = []string{
	"base", "disk", "hypervisor", "network", "dom0", "member", "api", "core", "vm", "pool", "web", "observe",
	"convert", "ops", "machine", "qualify", "daemon", "testbed", "lab",
}

// parts are the layers with the parts that package daemon wires together.
var parts = []string{"core", "vm", "pool", "web", "observe", "ops"}

// restricted are packages that only some of those layers or their packages may import, with the reason.
var restricted = map[string]struct{ to, because string }{
	"holdfast/xen/dom0":             {"", "the parts reach Xen through package hypervisor"},
	"holdfast/xen/dom0/kernel":      {"", "disks are attached through hypervisor.Attacher"},
	"holdfast/xen/network/plug":     {"", "guests' traffic is controlled through guestnet.Network"},
	"holdfast/xen/hypervisor/xlcfg": {"vm/guestconfig", "the others must work with any toolstack"},
	"holdfast/xen/disk/nbd":         {"vm/volume vm/sharedstorage ops/files", "they alone serve disks"},
	"holdfast/xen/api/holdfast/v1": {
		"ops observe web core/events pool/operations", "the API's schema must be free to change without touching replication",
	},
	"holdfast/xen/ops/manage": {
		"", "the commands use the other parts, such as ops/replace, which must be able to continue without a command",
	},
	"holdfast/xen/ops/manage/runner": {
		"ops/manage ops/manage/admission ops/manage/backups ops/manage/forget ops/manage/imports ops/manage/lastresort " +
			"ops/manage/maintenance ops/manage/moves ops/manage/policies ops/manage/protect ops/manage/recovery ops/manage/vms",
		"only commands are planned and run",
	},
	"holdfast/sim": {"", "what both runners share belongs in engine/runner"},
}

// packages returns those below xen, by their folder.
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
	layer, _, _ := strings.Cut(folder, "/")
	return layer
}

func TestImportsPointDown(t *testing.T) {
	for folder, p := range packages(t) {
		layer := layerOf(folder)
		require.Contains(t, layers, layer, "%s is in no layer", folder)
		isGenerated := strings.HasPrefix(folder, "api/holdfast/")
		assert.True(t, p.Doc != "" || isGenerated, "%s has no package comment", folder)
		for _, path := range p.Imports {
			assert.False(t, strings.HasPrefix(path, "holdfast/cmd/"), "%s must not import %s", folder, path)
			if other, is := strings.CutPrefix(path, "holdfast/xen/"); is {
				assert.LessOrEqual(t, slices.Index(layers, layerOf(other)), slices.Index(layers, layer), "%s must not import %s", folder, other)
			}
			if r, is := restricted[path]; is && slices.Contains(parts, layer) {
				allowed := strings.Fields(r.to)
				assert.True(t, slices.Contains(allowed, layer) || slices.Contains(allowed, folder), "%s must not import %s: %s", folder, path, r.because)
			}
		}
	}
}
