package machines

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
)

func TestResyncMayBeSlowButNotEndless(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Service{turn: turn{since: time.Now(), copied: map[resync]uint32{}}}
		waitAt := func(percent uint32) error {
			time.Sleep(time.Hour)
			return s.waitForPool(&v1.StatusResponse{Vms: []*v1.VM{{Name: "db", CopiedPercent: &percent}}}, "db has one copy.")
		}
		for _, percent := range []uint32{0, 1, 2, 50, 0, 50} {
			require.NoError(t, waitAt(percent))
		}
		assert.ErrorContains(t, waitAt(10), "db has one copy")
	})
}

func TestAddressesOfShares(t *testing.T) {
	for typed, want := range map[string]string{
		`\\nas\backup\vms`: "//nas/backup/vms", "smb://nas/backup": "//nas/backup", "//nas/team@home": "//nas/team@home",
		"nfs://nas/srv/backup": "nas:/srv/backup", "nas:/srv": "nas:/srv",
		"smb://ann@nas/backup": "", "nfs://ann:se/cret@nas/backup": "", `\\ann:secret@nas\backup`: "",
	} {
		share, err := NewShare(typed, "", "")
		assert.Equal(t, want, share.Address, typed)
		assert.Equal(t, want == "", err != nil, typed)
	}
}
