package api

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
)

// pathEcho is a member whose files have their path as content. With a snapshot, it fails afterwards.
type pathEcho struct{ fixed }

func (pathEcho) ReadFile(_ context.Context, r *v1.FilesRequest, to io.Writer) (*v1.FilesResponse, error) {
	if r.Path != "" {
		_, _ = io.WriteString(to, strings.Repeat(r.Path, 1000))
	}
	if r.Snapshot != "" {
		return nil, connect.NewError(connect.CodeFailedPrecondition, errors.New("damaged\nin Ελληνικά "+strings.Repeat("<", 5000)))
	}
	return &v1.FilesResponse{Host: "a"}, nil
}

func TestReadFile(t *testing.T) {
	pool := transferClient(t, pathEcho{}, Admin).(client)
	for _, path := range []string{"", "<html>"} {
		var data strings.Builder
		response, err := ReadFile(t.Context(), pool, &v1.FilesRequest{Path: path}, &data)
		require.NoError(t, err)
		assert.Equal(t, "a", response.Host)
		assert.Equal(t, strings.Repeat(path, 1000), data.String())

		_, err = ReadFile(t.Context(), pool, &v1.FilesRequest{Path: path, Snapshot: "bad"}, io.Discard)
		assert.ErrorContains(t, err, "failed_precondition: damaged\nin Ελληνικά")
	}
	_, err := ReadFile(t.Context(), pool, &v1.FilesRequest{Path: strings.Repeat("x", 5000)}, io.Discard)
	assert.Equal(t, connect.CodeInvalidArgument, connect.CodeOf(err))
	_, err = ReadFile(t.Context(), transferClient(t, pathEcho{}, Operator).(client), &v1.FilesRequest{}, io.Discard)
	assert.Equal(t, connect.CodePermissionDenied, connect.CodeOf(err))
}

func TestBrowserNeitherRendersAFileNorTakesAPartForAll(t *testing.T) {
	browser := transferClient(t, pathEcho{}, Admin).(client).http
	response, err := browser.Post(baseURL+filePath, jsonType, strings.NewReader(`{"path": "<html>", "snapshot": "bad"}`))
	require.NoError(t, err)
	defer response.Body.Close()
	assert.Equal(t, http.StatusOK, response.StatusCode)
	assert.Equal(t, "application/octet-stream", response.Header.Get("Content-Type"))
	assert.Equal(t, "attachment", response.Header.Get("Content-Disposition"))
	_, err = io.ReadAll(response.Body)
	assert.ErrorIs(t, err, io.ErrUnexpectedEOF)
}
