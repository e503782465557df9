package kernel

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestBelowIsNobodyElsesDevice(t *testing.T) {
	uuids := map[string]string{"holdfast-db": "LVM-x3Kq", "holdfast-web": "", "holdfast.xvdb-web": ""}
	anonymous := func(mapped string) bool {
		uuid, there := uuids[mapped]
		return there && uuid == ""
	}
	for name, want := range map[string]string{
		"db":       "holdfast:db", // a group of volumes has the product's name
		"db/xvdb":  "holdfast.xvdb:db",
		"web":      "holdfast-web", // it ran through an upgrade
		"web/xvdb": "holdfast.xvdb-web",
	} {
		require.Equal(t, want, belowAmong(name, anonymous))
	}
}
