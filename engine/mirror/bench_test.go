package mirror

import (
	"fmt"
	"testing"
)

// BenchmarkNewExtent is a write to an extent that is not marked yet. Its record, its end on both copies and its share
// of forgetting marks are part of it. Its cost must not depend on the size of the disk.
func BenchmarkNewExtent(b *testing.B) {
	for _, extents := range []int{1 << 14, 1 << 20} {
		b.Run(fmt.Sprintf("%d-extents", extents), func(b *testing.B) {
			g := newPrompt(Config{Extents: extents, ActiveExtents: 4096})
			b.ReportAllocs()
			for n := 0; b.Loop(); n++ {
				g.write(n % extents)
			}
		})
	}
}
