package protect

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/hypervisor"
)

func TestCompareDisks(t *testing.T) {
	type disk = hypervisor.DiskIdentity
	volume := disk{Size: 512, ID: "LVM-one", Backing: "naa.1"}
	for name, c := range map[string]struct {
		here, there     disk
		readOnly, force bool
		want            string
	}{
		"the same volume":       {here: volume, there: volume},
		"another size":          {here: volume, there: disk{Size: 1024}, readOnly: true, want: "512 bytes"},
		"another volume":        {here: volume, there: disk{Size: 512, ID: "LVM-two", Backing: "naa.1"}, force: true, want: "LVM-two"},
		"a clone":               {here: volume, there: disk{Size: 512, ID: "LVM-one", Backing: "naa.2"}, force: true, want: "naa.2"},
		"local files":           {here: disk{Local: true}, there: disk{Local: true}, force: true, want: "local file system"},
		"read-only local files": {here: disk{Local: true}, there: disk{Local: true}, readOnly: true},
		"no identifier":         {want: "--force"},
		"no identifier, forced": {force: true},
	} {
		if err := compareDisks(c.here, c.there, c.readOnly, c.force); c.want == "" {
			require.NoError(t, err, name)
		} else {
			require.ErrorContains(t, err, c.want, name)
		}
	}
}
