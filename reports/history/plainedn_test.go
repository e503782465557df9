package history

import (
	"testing"

	"github.com/stretchr/testify/require"
)

const jepsenEntry = "{:type :invoke, :f :cas, :value [3 4], :process 12, :time 53268946400, :index 1021}"

// TestPlainReadsJepsenEntry guards the fast path. Falling back to the library gives the same result, so no other test would notice it.
func TestPlainReadsJepsenEntry(t *testing.T) {
	reader := plain{text: []byte(jepsenEntry)}
	require.True(t, reader.operation(&newBuilder("f", Options{}).entries, &entry{}))
	plainAgrees(t, jepsenEntry)
}

// BenchmarkEDN reads a typical entry of a Jepsen history with the fast path and with the library.
func BenchmarkEDN(b *testing.B) {
	text := []byte(jepsenEntry)
	b.Run("plain", func(b *testing.B) {
		history := newBuilder("f", Options{})
		for b.Loop() {
			reader := plain{text: text}
			if !reader.operation(&history.entries, &entry{}) {
				b.Fatal("the fast path does not read the entry")
			}
		}
	})
	b.Run("library", func(b *testing.B) {
		history := newBuilder("f", Options{})
		for b.Loop() {
			if err := history.readForm(&entry{}, text); err != nil {
				b.Fatal(err)
			}
		}
	})
}
