package daemon_test

import (
	"go/build"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// parts lists the packages below xen/internal that each part of the daemon may import. docs/dev/daemon.md draws them.
var parts = map[string]string{
	"watch":      "history status cluster events node",
	"audit":      "cluster events node",
	"history":    "status cluster node",
	"drill":      "upgrade settings inventory cluster guest events node",
	"upgrade":    "settings status inventory cluster events node",
	"copies":     "cluster guest volume node",
	"manage":     "copies settings drill upgrade shared status placement policyfile inventory cluster guest volume staging toolstack breakpoint metrics events node archive snapshot",
	"doctor":     "placement inventory settings cluster toolstack events node budget",
	"support":    "bundle cluster toolstack events node",
	"status":     "redundancy settings shared rpo placement policyfile inventory cluster guest guestnet volume metrics events node",
	"redundancy": "events",
	"placement":  "policyfile inventory cluster guest events node",
	"policyfile": "tomlerror",
	"settings":   "node",
	"notify":     "notify/channel notify/incident status settings cluster metrics events node",
	"inventory":  "shared cluster guest volume toolstack events node",
	"console":    "",
	"remote":     "access events",
	"access":     "settings cluster events node",
	"rpo":        "cluster node",
	"bridgemap":  "guestnet toolstack node",
	"cluster":    "events node worker",
	"guest":      "shared volume recovery checkpoint guestnet toolstack vmenv breakpoint metrics events node worker budget",
	"volume":     "recovery toolstack vmenv events node worker budget snapshot",
	"recovery":   "snapshot",
	"shared":     "toolstack vmenv metrics events node worker",
	"checkpoint": "vmenv events node worker budget",
	"guestnet":   "vmenv events node worker",
	"toolstack":  "events vlan",
	"vmenv":      "breakpoint metrics events node",
	"staging":    "",
	"breakpoint": "",
	"metrics":    "",
	"events":     "node worker",
	"node":       "worker",
	"worker":     "",
}

// everywhere may be imported by every part.
var everywhere = []string{"iolock"}

// restricted are packages that only some parts may import, with the reason.
var restricted = map[string]struct{ to, because string }{
	"holdfast/xen/daemon":          {"", "no part knows the daemon"},
	"holdfast/xen/dom0":            {"", "the parts reach Xen through package hypervisor"},
	"holdfast/xen/disk/kernel":     {"", "disks are attached through volume.Attacher"},
	"holdfast/xen/plug":            {"", "guests' traffic is controlled through guestnet.Network"},
	"holdfast/xen/xlcfg":           {"toolstack", "the others must work with any toolstack"},
	"holdfast/xen/disk/nbd":        {"volume", "it alone serves disks"},
	"holdfast/xen/api/holdfast/v1": {"notify doctor support remote watch history audit drill manage status redundancy events", "the API's schema must be free to change without touching replication"},
	"holdfast/sim":                 {"", "what both runners share belongs in engine/runner"},
}

func TestImportsOfTheParts(t *testing.T) {
	const internal = "holdfast/xen/internal/"
	for name, allowed := range parts {
		p, err := build.ImportDir(filepath.Join("..", "internal", name), 0)
		require.NoError(t, err)
		assert.NotEmpty(t, p.Doc, "%s has no package comment", name)
		for _, path := range p.Imports {
			if other, is := strings.CutPrefix(path, internal); is && !slices.Contains(everywhere, other) {
				assert.Contains(t, strings.Fields(allowed), other, "%s must not import %s", name, other)
			}
			if r, is := restricted[path]; is {
				assert.Contains(t, strings.Fields(r.to), name, "%s must not import %s: %s", name, path, r.because)
			}
		}
	}

	wiring, err := build.ImportDir(".", 0)
	require.NoError(t, err)
	for _, path := range wiring.Imports {
		if name, is := strings.CutPrefix(path, internal); is && name != "budget" {
			assert.Contains(t, parts, name, "add the new part to this test")
		}
	}
}
