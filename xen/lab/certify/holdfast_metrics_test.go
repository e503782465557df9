package certify

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPartsOfTheStop(t *testing.T) {
	const m = metrics(`HTTP/1.0 200 OK

# TYPE holdfast_vm_checkpoint_seconds summary
holdfast_vm_checkpoint_seconds_sum{pool="plant",vm="vm",part="copy"} 9
holdfast_vm_checkpoint_seconds{pool="plant",vm="vm",part="copy",quantile="0.99"} 2
holdfast_vm_checkpoint_seconds{pool="plant",vm="vm",part="copy",quantile="0.5"} 0.125
holdfast_vm_checkpoint_seconds{pool="plant",vm="vm",part="quiet",quantile="0.5"} 0.5
`)
	require.Nil(t, m.stop(), "a part is missing")
	whole := m + `holdfast_vm_checkpoint_seconds{pool="plant",vm="vm",part="resume",quantile="0.5"} 0.25`
	require.Equal(t, &Stop{QuietNS: 500e6, CopyNS: 125e6, ResumeNS: 250e6}, whole.stop())
}
