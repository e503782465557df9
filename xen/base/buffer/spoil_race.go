//go:build race

package buffer

import "bytes"

// spoil overwrites a buffer that is given back. Whoever still uses it then fails a test each time, not only when another one has got it.
func spoil(b []byte) {
	for len(b) > 0 {
		b = b[copy(b, spoilt):]
	}
}

var spoilt = bytes.Repeat([]byte("spoilt! "), 512)
