package redirect

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestNobodyListensAfterClose(t *testing.T) {
	l := Watch()
	require.NotNil(t, l.news)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		l.listen()
	}()
	l.Close()
	select {
	case <-ended:
	case <-time.After(10 * time.Second):
		t.Fatal("it asks a closed socket for ever")
	}
}
