package operate

import (
	"maps"
	"path/filepath"
	"slices"
	"testing"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/api/holdfast/v1/holdfastv1connect"
	"holdfast/xen/testbed/daemontest"
)

func TestABrowsersBundleHasTheFilesOfTheCommands(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p, path := daemontest.Start(t), filepath.Join(t.TempDir(), "support.tar.gz")
		download := func() map[string]string {
			client := api.ServiceClient(daemontest.Client(p.W.Socket), holdfastv1connect.NewBundlesClient)
			r, err := client.Collect(t.Context(), connect.NewRequest(&v1.SupportBundleRequest{}))
			require.NoError(t, err)
			return unpackBundle(t, r.Msg.Archive)
		}
		succeeds(t, p.W, "support", path)
		assert.Equal(t, slices.Sorted(maps.Keys(readBundle(t, path))), slices.Sorted(maps.Keys(download())))

		p.B.Stop()
		files := download()
		assert.Contains(t, files, "member-a/status.json")
		assert.NotContains(t, files, "member-b/status.json")
		assert.Contains(t, files["README"], "member-b/")
	})
}
