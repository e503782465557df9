package api

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"

	"connectrpc.com/connect"

	"holdfast/xen/api/holdfast/v1/holdfastv1connect"
)

// An ISO image is uploaded in chunks, so that a browser's requests keep their limits of size and time.
//
//	POST /v1/disc?id=ID&offset=N   a chunk  ─►  204, and the offset of the next one in a header
const (
	discPath     = "/v1/disc"
	offsetHeader = "Holdfast-Offset"

	// DiscChunkBytes is the size of the largest chunk.
	DiscChunkBytes = 4 << 20
	// DiscHeadBytes is how much of a file shows whether it is an ISO image. The first chunk has at least that size.
	DiscHeadBytes = 34 << 10
)

// DiscWriter is a Member that accepts the data of ISO images.
type DiscWriter interface {
	// WriteDisc appends data to an upload if that ends at offset, and returns where it ends afterwards.
	WriteDisc(ctx context.Context, id string, offset int64, data []byte) (int64, error)
}

func handleDiscs(mux *http.ServeMux, member DiscWriter) {
	mux.HandleFunc("POST "+discPath, func(w http.ResponseWriter, r *http.Request) {
		end, err := receiveChunk(r, member)
		if err != nil {
			writeError(w, err)
			return
		}
		w.Header().Set(offsetHeader, strconv.FormatInt(end, 10))
		w.WriteHeader(http.StatusNoContent)
	})
}

func receiveChunk(r *http.Request, member DiscWriter) (int64, error) {
	query := r.URL.Query()
	offset, err := strconv.ParseInt(query.Get("offset"), 10, 64)
	if err != nil || offset < 0 || r.ContentLength <= 0 || r.ContentLength > DiscChunkBytes {
		return 0, connect.NewError(connect.CodeInvalidArgument, fmt.Errorf("a chunk needs an offset, and a Content-Length from 1 to %d", DiscChunkBytes))
	}
	data := make([]byte, r.ContentLength)
	if _, err := io.ReadFull(r.Body, data); err != nil {
		return 0, connect.NewError(connect.CodeUnavailable, errors.New("the chunk did not arrive completely"))
	}
	end, err := member.WriteDisc(r.Context(), query.Get("id"), offset, data)
	_, err = answer(&end, err)
	return end, err
}

// WriteDisc calls a member's DiscWriter. pool must come from this package.
func WriteDisc(ctx context.Context, pool holdfastv1connect.PoolClient, id string, offset int64, data []byte) (int64, error) {
	address := fmt.Sprintf("%s%s?id=%s&offset=%d", baseURL, discPath, url.QueryEscape(id), offset)
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, address, bytes.NewReader(data))
	if err != nil {
		return 0, err
	}
	response, err := pool.(client).http.Do(request)
	if err != nil {
		return 0, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusNoContent {
		_, err := readAnswer(response)
		return 0, cmp.Or(err, fmt.Errorf("the daemon answers %s", response.Status))
	}
	return strconv.ParseInt(response.Header.Get(offsetHeader), 10, 64)
}
