package transparent

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestBackendsAttachSinceLinux56(t *testing.T) {
	for release, want := range map[string]bool{
		"4.19.0+1": false, "5.4.0-150-generic": false, "5.6.0": true, "5.10.0-46-amd64": true, "6.1.0-59-amd64": true, "7.0-rc1": true, "": false,
	} {
		require.Equal(t, want, attaches(release), release)
	}
}
