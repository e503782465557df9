package member

import (
	"io"
	"net"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/member/link"
)

// TestLargeRequest: whoever has no invitation cannot make a member keep more than a little of what he says.
func TestLargeRequest(t *testing.T) {
	here, there := net.Pipe()
	wrote := make(chan int64, 1)
	go func() {
		n, _ := io.Copy(there, io.MultiReader(strings.NewReader(`{"name":"`), strings.NewReader(strings.Repeat("x", 1<<20))))
		wrote <- n
	}()
	err := Serve(here, "key", func(link.Member, Request) (Welcome, error) {
		t.Error("nobody asked for anything")
		return Welcome{}, nil
	})
	require.ErrorIs(t, err, io.ErrUnexpectedEOF)
	require.LessOrEqual(t, <-wrote, int64(largestRequest))
}
