package volume

import (
	"math"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	"holdfast/xen/disk"
	"holdfast/xen/disk/claim"
)

// onlyEvent returns the text of the one event that the host has said.
func (v testVolume) onlyEvent() string {
	v.Wait()
	v.do(func() {}) // the event is posted
	said, _, _, _ := v.cfg.Events.After("")
	require.Len(v.t, said, 1)
	require.Equal(v.t, "disk-change-set-aside", said[0].Kind)
	return said[0].Text
}

func TestSetAsideNamesWhereTheChangeIs(t *testing.T) {
	for _, want := range []string{"db.released", "db.released-2", "device"} {
		t.Run(want, func(t *testing.T) {
			h := newHost(t)
			where := filepath.Join(h.Folder(), want)
			own, before, after := "", filepath.Join(h.Place("db").Folder, "data"), filepath.Join(where, "data")
			switch want {
			case "db.released-2":
				require.NoError(t, os.MkdirAll(h.Place("db").Released(), 0o700))
			case "device":
				where = filepath.Join(t.TempDir(), want)
				own, before, after = where, where, where
				require.NoError(t, os.WriteFile(own, make([]byte, 1<<20), 0o600))
			}
			v := h.newVolume(1, own)
			var r role
			v.do(func() { r = v.role() })
			r.Gen, r.Primary, r.InSync = 1, r.self, model.Nodes(r.self)
			_, _, err := v.opener.open(&r)
			require.NoError(t, err)
			require.NoError(t, v.opener.takeCopy().Close())
			b, err := disk.TakeBaseline(v.opener.place, r.head, v.baselinePath("db"), 1, true)
			require.NoError(t, err)

			image := append(block(9), make([]byte, 1<<20-len(block(9)))...)
			require.NoError(t, os.WriteFile(before, image, 0o600))
			require.NoError(t, os.Chtimes(before, time.Time{}, time.Unix(1e9, 0)))
			require.NoError(t, b.Check(t.Context(), v.opener.place))
			require.True(t, b.Changed())
			v.do(func() {
				v.offline.baseline = b
				v.Erase(math.MaxUint32, nil)
			})

			require.Contains(t, v.onlyEvent(), "see "+where+" on ")
			require.Equal(t, []claim.SetAside{{VM: "db", Folder: where, OnDevice: own != ""}}, v.opener.claims.SetAside())
			kept, err := os.ReadFile(after)
			require.NoError(t, err)
			require.Equal(t, image, kept)
		})
	}
}

// Nothing was written, but a damaged baseline cannot show that.
func TestSetAsideClaimsNoChangeThatIsUnproven(t *testing.T) {
	v := openVolume(t)
	v.do(func() { v.offline.takeBaseline(1) })
	v.Wait()
	require.NoError(t, os.WriteFile(filepath.Join(v.Place("db").Folder, "baseline"), []byte("{"), 0o600))
	v.do(func() { v.erase(math.MaxUint32, model.Proof{}) })
	require.Contains(t, v.onlyEvent(), "may have been modified from dom0")
}

// The change exists nowhere else, and an event alone is easily missed.
func TestChangeThatTheGuardFoundIsAToDoWhenSetAside(t *testing.T) {
	v := openVolume(t)
	v.do(func() { v.offline.takeBaseline(1) })
	v.Wait()
	var b *disk.Baseline
	v.do(func() { b = v.offline.baseline })
	b.MarkChanged(v.opener.place)
	released := v.Place("db").Released()

	v.do(func() { v.Erase(math.MaxUint32, nil) })
	require.Contains(t, v.onlyEvent(), released)
	require.Equal(t, []claim.SetAside{{VM: "db", Folder: released}}, v.Claims().SetAside())
}
