package plug

import (
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"holdfast/xen/network/vlan"
)

// announced runs a schedule once, on a NIC that takes only so many frames.
func announced(t *testing.T, s *schedule, vlans string, used map[uint16]bool, room int) (ids []uint16) {
	set, err := vlan.Parse(vlans)
	require.NoError(t, err)
	var refused error
	err = s.run(set, set.PVID(), used, func(m vlan.Member) error {
		if len(ids) == room {
			refused = unix.ENOBUFS
			return refused
		}
		ids = append(ids, m.ID)
		return nil
	})
	require.Equal(t, refused, err)
	return ids
}

const ample = 1 << 16

func TestFewVLANsAreAlwaysAnnounced(t *testing.T) {
	var s schedule
	for range 3 {
		require.Len(t, announced(t, &s, "1p/2-64", nil, ample), 64)
	}
}

func TestManyVLANsTakeTurns(t *testing.T) {
	const all = "1-9/10p/11-4094"
	for name, usedCount := range map[string]uint16{"few are used": 3, "all are used": 4094} {
		t.Run(name, func(t *testing.T) {
			var s schedule
			used := map[uint16]bool{}
			for i := range usedCount {
				used[4094-i] = true
			}
			require.Len(t, announced(t, &s, all, used, ample), 4094)
			seen := map[uint16]bool{}
			for range 128 {
				ids := announced(t, &s, all, used, ample)
				require.LessOrEqual(t, len(ids), 65)
				require.Contains(t, ids, uint16(10))
				if usedCount == 3 {
					require.Subset(t, ids, []uint16{4092, 4093, 4094})
				}
				for _, id := range ids {
					seen[id] = true
				}
			}
			require.Len(t, seen, 4094)
		})
	}
}

func TestFirstAnnouncementGoesOnAfterAnError(t *testing.T) {
	var s schedule
	seen := map[uint16]bool{}
	for range 5 {
		for _, id := range announced(t, &s, "1p/2-4094", nil, 1000) {
			seen[id] = true
		}
	}
	require.Len(t, seen, 4094)
	require.Len(t, announced(t, &s, "1p/2-4094", nil, 1000), 33)
}
