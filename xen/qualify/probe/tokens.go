package probe

import (
	"encoding/binary"
	"io"
	"math/rand/v2"
	"time"
)

// keptTokens allows for requests whose answers the client has not waited for.
const keptTokens = 8

// serveTokens serves service.TokenPort. A guest that resumes from a checkpoint repeats its random numbers, but not its clock.
func (s *Probe) serveTokens(conn io.ReadWriter) {
	for request := make([]byte, 1); ; {
		if _, err := io.ReadFull(conn, request); err != nil {
			return
		}
		token := rand.Uint64() ^ uint64(time.Now().UnixNano())
		s.mu.Lock()
		s.tokens = append(s.tokens[max(0, len(s.tokens)+1-keptTokens):], token)
		s.mu.Unlock()
		if binary.Write(conn, binary.BigEndian, token) != nil {
			return
		}
	}
}
