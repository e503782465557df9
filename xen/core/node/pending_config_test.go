package node

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/hypervisor"
)

func TestStoredPendingConfigOpens(t *testing.T) {
	const stored = `{"base":"ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad","config":"memory = 2",` +
		`"added":[{"name":"xvdb","size":512}],"suffix":"-20261229-063000"}`
	var got PendingConfig
	require.NoError(t, json.Unmarshal([]byte(stored), &got))
	want := PendingConfig{Base: ConfigSum("abc"), Config: "memory = 2", Added: []hypervisor.Disk{{Name: "xvdb", Size: 512}}, Suffix: "-20261229-063000"}
	require.Equal(t, want, got)
}
