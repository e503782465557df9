package transparent

import (
	"errors"
	"maps"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

// readByFrontends drops the nodes of a backend that a connected frontend never reads.
func readByFrontends(nodes map[string]string) map[string]string {
	maps.DeleteFunc(nodes, func(name, _ string) bool { return name != "state" && name != "sectors" && name != "feature-sg" })
	return nodes
}

func TestFollowerKeepsTheCopiesUpToDate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := protect(t, boot(options{})).failover(t)
		const copied, other = "/local/domain/1007/holdfast/vbd/51712", "/local/domain/0/backend/vbd/8/51712"
		backend, failures := x.backend(disk), make(chan error, 10)
		set := func(path string, value any) []string {
			x.store.written = nil
			x.store.set(path, value)
			synctest.Wait()
			return x.store.written[1:]
		}
		set("/local/domain/1007/holdfast/suspended-from-outside", 1) // package capture keeps that beside the copies
		set(backend+"/sectors", 100)

		f, err := Follow(x.store, func(err error) { failures <- err })
		require.NoError(t, err)
		synctest.Wait()
		require.Equal(t, readByFrontends(x.store.tree(backend)), x.store.tree(copied), "what has changed while nobody followed")

		require.Equal(t, []string{copied + "/sectors", copied + "/state"}, set(backend+"/sectors", 200), "the guest watches only the state")
		require.Empty(t, set(backend+"/sectors", 200))
		require.Empty(t, set(other+"/state", 4), "a guest that knows its real backend")
		require.Equal(t, []string{copied + "/state"}, set(backend+"/state", 5))
		require.Equal(t, readByFrontends(x.store.tree(backend)), x.store.tree(copied))

		require.Empty(t, failures)
		x.store.broken = errors.New("quota")
		set(backend+"/sectors", 300)
		require.ErrorIs(t, <-failures, x.store.broken)
		x.store.broken = nil
		set(backend+"/state", 6)
		require.Equal(t, readByFrontends(x.store.tree(backend)), x.store.tree(copied), "after an error")

		require.NoError(t, x.store.Remove(backend))
		synctest.Wait()
		require.Empty(t, x.store.tree(copied))
		require.NotEmpty(t, x.store.tree("/local/domain/1007/holdfast/vif/0"))

		require.NoError(t, f.Close())
		require.Empty(t, set(x.backend(nic)+"/state", 5))
		require.Empty(t, failures)
	})
}
