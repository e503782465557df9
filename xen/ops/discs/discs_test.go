package discs

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"math"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/core/events"
	"holdfast/xen/core/node/nodetest"
	"holdfast/xen/disk/device"
	"holdfast/xen/testbed/memory"
)

func newStore(t *testing.T) *store {
	return &store{copies: t.TempDir(), checkMounted: func() error { return nil }}
}

func numbered(n int, bytes int64) image {
	return image{ID: fmt.Sprintf("%016x", n), Name: fmt.Sprint(n, ".iso"), Bytes: bytes}
}

func TestUploadsShareTheRoom(t *testing.T) {
	s := newStore(t)
	free, err := device.Room(s.copies)
	require.NoError(t, err)
	var all []image
	for n := range 16 {
		all = append(all, numbered(n, free/8))
	}
	require.NoError(t, s.checkRoom(all[0]))
	require.ErrorContains(t, s.checkRoom(all...), "free")
}

func TestFullCatalogueFitsItsDocument(t *testing.T) {
	c := &catalogue{}
	for n := range 2 * maxDeleted {
		c.remove(numbered(n, 0).ID)
	}
	r := &v1.BeginDiscRequest{Bytes: maxBytes, Head: memory.DiscImage(""), Crc32: math.MaxUint32}
	for n := range maxImages {
		r.Name = fmt.Sprintf("%0*d.iso", maxNameBytes-len(".iso"), n)
		i, err := c.admit(r)
		require.NoError(t, err)
		i.SHA256, i.Attempt = strings.Repeat("f", 64), math.MaxInt
	}
	r.Name = "more.iso"
	_, err := c.admit(r)
	require.ErrorContains(t, err, "the limit")
	text, err := json.Marshal(c)
	require.NoError(t, err)
	require.Less(t, len(text), model.MaxDocument)
}

func TestOnlyAbandonedUploadsExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, log := nodetest.Open(t), events.Open("a", t.TempDir(), "", slog.New(slog.DiscardHandler))
		t.Cleanup(log.Close)
		l := &Library{cfg: Config{Events: log, Held: func([]string) {}}, node: n, store: newStore(t)}
		n.BeforeEffects(l.followLog)
		nodetest.Run(t, n)
		require.NoError(t, n.AwaitQuorum())

		head := memory.DiscImage("")
		abandoned, resumed, complete, ofAnotherPool := numbered(1, 1<<20), numbered(2, 1<<20), numbered(3, int64(len(head))), numbered(4, 1<<20)
		complete.SHA256 = "known"
		for _, i := range []image{abandoned, resumed, complete, ofAnotherPool} {
			_, err := l.store.extend(i, 0, head)
			require.NoError(t, err)
		}
		require.NoError(t, os.Rename(l.store.partial(complete), l.store.file(complete)))
		yesterday := &attempts{since: time.Now().Add(-uploadLifetime - time.Second)}
		known := map[image]*attempts{abandoned: yesterday, resumed: yesterday, complete: yesterday}
		resumed.Attempt++
		require.NoError(t, l.update(t.Context(), func(c *catalogue) error {
			c.Images = []image{abandoned, resumed, complete}
			return nil
		}))

		l.track(known, l.catalogue.Load())
		l.expire(t.Context(), known)
		l.reconcile(t.Context(), l.catalogue.Load(), known)
		require.Equal(t, []image{resumed, complete}, l.catalogue.Load().Images)
		require.NoDirExists(t, l.store.root()+abandoned.ID)
		for _, path := range []string{l.store.partial(resumed), l.store.file(complete), l.store.partial(ofAnotherPool)} {
			require.FileExists(t, path)
		}
	})
}
