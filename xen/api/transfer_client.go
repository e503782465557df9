package api

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/api/holdfast/v1/holdfastv1connect"
)

// TransferClient runs operations with disk data. The clients that Dial and DialWith return implement it.
type TransferClient interface {
	// Download calls read with the backup, unless the operation is refused. If the member fails to complete it, its answer is
	// returned in place of the error that read has met.
	Download(ctx context.Context, command *v1.DoRequest, read func(io.Reader) error) (*v1.DoResponse, error)
	// Upload sends a backup.
	Upload(ctx context.Context, command *v1.DoRequest, from io.Reader) (*v1.DoResponse, error)
}

type client struct {
	holdfastv1connect.PoolClient
	http *http.Client
}

func (c client) Download(ctx context.Context, command *v1.DoRequest, read func(io.Reader) error) (*v1.DoResponse, error) {
	response, err := c.post(ctx, downloadPath, command, http.NoBody)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.Header.Get("Content-Type") != archiveType {
		return readAnswer(response)
	}
	err = read(response.Body)
	answer := &v1.DoResponse{}
	if text := response.Trailer.Get(answerTrailer); text == "" || decodeAnswer([]byte(text), answer) != nil {
		return nil, cmp.Or(err, errors.New("the daemon has not confirmed the backup"))
	}
	if err != nil && answer.State == v1.DoResponse_DONE {
		return nil, err
	}
	return answer, nil
}

func (c client) Upload(ctx context.Context, command *v1.DoRequest, from io.Reader) (*v1.DoResponse, error) {
	response, err := c.post(ctx, uploadPath, command, from)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	return readAnswer(response)
}

func (c client) post(ctx context.Context, path string, command proto.Message, data io.Reader) (*http.Response, error) {
	if err := checkUTF8(command); err != nil {
		return nil, err
	}
	line, err := protojson.Marshal(command) // without the fields that are not set, which an older daemon may not know
	if err != nil {
		return nil, err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, baseURL+path, io.MultiReader(bytes.NewReader(append(line, '\n')), data))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Content-Type", jsonType)
	request.Header.Set("TE", "trailers")
	return c.http.Do(request)
}

// readAnswer returns the DoResponse in a body, or the error in it as Connect's client would.
func readAnswer(response *http.Response) (*v1.DoResponse, error) {
	text, err := io.ReadAll(io.LimitReader(response.Body, largest))
	if err != nil {
		return nil, err
	}
	if response.StatusCode == http.StatusOK || response.StatusCode == http.StatusConflict {
		answer := &v1.DoResponse{}
		return answer, decodeAnswer(text, answer)
	}
	var failure struct {
		Code    connect.Code
		Message string
	}
	if json.Unmarshal(text, &failure) != nil { // an earlier release has no such route
		return nil, connect.NewError(connect.CodeUnimplemented, fmt.Errorf("the daemon answers %s", response.Status))
	}
	return nil, unsupportedField(connect.NewWireError(failure.Code, errors.New(failure.Message)))
}

func decodeAnswer(text []byte, answer *v1.DoResponse) error {
	return protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(text, answer)
}
