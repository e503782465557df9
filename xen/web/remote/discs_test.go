package remote_test

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"hash/crc32"
	"io"
	"net/http"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protojson"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	rpc "holdfast/xen/api/holdfast/v1/holdfastv1connect"
	"holdfast/xen/testbed/memory"
)

// pause is a reader that ends after some time.
type pause time.Duration

func (p pause) Read([]byte) (int, error) {
	time.Sleep(time.Duration(p))
	return 0, io.EOF
}

// sendChunk sends a chunk of an ISO image, with a delay before its last byte.
func (c caller) sendChunk(id string, offset int, chunk []byte, delay time.Duration) *http.Response {
	c.t.Helper()
	last := len(chunk) - 1
	body := io.MultiReader(bytes.NewReader(chunk[:last]), pause(delay), bytes.NewReader(chunk[last:]))
	r, err := http.NewRequestWithContext(c.t.Context(), http.MethodPost, fmt.Sprintf("%s/v1/disc?id=%s&offset=%d", c.url, id, offset), body)
	require.NoError(c.t, err)
	r.Header, r.ContentLength = c.header.Clone(), int64(len(chunk))
	response, err := c.transport.RoundTrip(r)
	require.NoError(c.t, err)
	require.NoError(c.t, response.Body.Close())
	return response
}

func TestISOUploadOverASlowLink(t *testing.T) {
	inPool(t, func(t *testing.T, p *pool) {
		p.transport.ForceAttemptHTTP2 = true
		p.keepConnections()
		browser := p.browser(p.A, "it", "admin")
		data := append(memory.DiscImage("os"), make([]byte, api.DiscChunkBytes)...)
		first, rest := data[:api.DiscChunkBytes], data[api.DiscChunkBytes:]
		request := &v1.BeginDiscRequest{Name: "os.iso", Bytes: uint64(len(data)), Head: data[:api.DiscHeadBytes], Crc32: crc32.ChecksumIEEE(data)}
		var begun v1.BeginDiscResponse
		require.NoError(t, protojson.Unmarshal([]byte(browser.post(rpc.DiscsBeginProcedure, protojson.Format(request)).body), &begun))

		r := browser.sendChunk(begun.Id, 0, first, 25*time.Second)
		require.Equal(t, 2, r.ProtoMajor)
		require.Equal(t, strconv.Itoa(len(first)), r.Header.Get("Holdfast-Offset"))
		r = browser.sendChunk(begun.Id, len(first), rest, 35*time.Second)
		require.Equal(t, http.StatusServiceUnavailable, r.StatusCode, "the console repeats that with a smaller chunk")
		r = p.bearer("script", "admin").sendChunk(begun.Id, len(first), rest, 35*time.Second)
		require.Equal(t, http.StatusNoContent, r.StatusCode, "the command line has no time limit")

		time.Sleep(10 * time.Second)
		list := browser.post(rpc.DiscsListProcedure, "{}").body
		require.Contains(t, list, "READY")
		require.Contains(t, list, fmt.Sprintf("%x", sha256.Sum256(data)))
	})
}
