//go:build !race

package buffer

// spoil does something under the race detector only.
func spoil([]byte) {}
