//go:build !amd64

package probe

import "sync/atomic"

// holdAVX is never called here, because only x86 has AVX. Tests on other machines import this package for its Report.
func holdAVX(*[4]uint64, *atomic.Int32, *atomic.Int64, *atomic.Int64) {}
