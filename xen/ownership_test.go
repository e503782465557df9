package xen_test

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// forbid fails if a source file of a package for which applies is true matches a pattern.
func forbid(t *testing.T, applies func(folder string) bool, pattern, instead string) {
	forbidden := regexp.MustCompile(pattern)
	for folder, p := range packages(t) {
		if !applies(folder) {
			continue
		}
		for _, name := range p.GoFiles {
			source, err := os.ReadFile(filepath.Join(folder, name))
			require.NoError(t, err)
			assert.Empty(t, forbidden.FindString(string(source)), "%s/%s: %s", folder, name, instead)
		}
	}
}

// Package status is the exception: it runs in the loop, and makes the observations that the others read.
func TestObserversHaveNoLiveNode(t *testing.T) {
	forbid(t, func(folder string) bool {
		return layerOf(folder) == "observe" && folder != "observe/status" || folder == "core/metrics"
	}, `\*node\.Node\b`, "take a node.Observed")
}

func TestOptionalInterfacesAreResolvedByTheirOwners(t *testing.T) {
	forbid(t, func(folder string) bool {
		return layerOf(folder) != "testbed" && folder != "daemon" && folder != "vm/checkpoint"
	}, `\.\(hypervisor\.\w+\)`, "add the method to the interface that every hypervisor implements")
}
