package dom0

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/dom0/xenstore"
	"holdfast/xen/hypervisor"
)

// storedKeys is a xenstore with fixed content.
type storedKeys map[string]string

func (s storedKeys) Read(path string) (string, error) {
	if value, there := s[path]; there {
		return value, nil
	}
	return "", xenstore.ErrMissing
}

func (s storedKeys) List(path string) (names []string, err error) {
	for key := range s {
		if rest, below := strings.CutPrefix(key, path+"/"); below {
			name, _, _ := strings.Cut(rest, "/")
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

func TestPublishedProperties(t *testing.T) {
	store := storedKeys{}
	for node, keys := range map[string]string{
		"vbd/7/51712":   "dev=xvda sector-size=4096 feature-flush-cache=0 feature-barrier=0 feature-discard=0",
		"vbd/7/51728":   "dev=xvdb sector-size=512 feature-flush-cache=1 feature-barrier=1 feature-discard=1",
		"vbd/7/768":     "dev=hda feature-flush-cache=1", // the guest has no driver for it
		"qdisk/7/51744": "dev=xvdc sector-size=512 feature-flush-cache=1",
		"vbd/8/51712":   "dev=xvdd sector-size=512",
	} {
		for pair := range strings.FieldsSeq(keys) {
			key, value, _ := strings.Cut(pair, "=")
			store["/local/domain/0/backend/"+node+"/"+key] = value
		}
	}
	got, err := publishedProperties(store, 7)
	require.NoError(t, err)
	require.Equal(t, map[string]hypervisor.DiskProperties{
		"xvda": {SectorSize: 4096, WriteThrough: true}, "xvdb": {SectorSize: 512, Discard: true}, "xvdc": {SectorSize: 512},
	}, got)
}
