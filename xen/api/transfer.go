package api

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"

	"connectrpc.com/connect"

	v1 "holdfast/xen/api/holdfast/v1"
)

// Disk data does not fit into Connect's messages, so operations that carry it have plain HTTP routes, for administrators only.
// Each takes a DoRequest as one line of JSON, and answers with a DoResponse.
//
//	POST /v1/download   request          ─►  a backup, with the answer in a trailer; or only the answer, if it is refused
//	POST /v1/upload     request, backup  ─►  the answer
const (
	downloadPath = "/v1/download"
	uploadPath   = "/v1/upload"

	answerTrailer = "Holdfast-Answer"
	archiveType   = "application/x-tar"
	jsonType      = "application/json"
)

// Transferer is a Member that runs operations with disk data. As with Do, an error means that it cannot answer at all.
type Transferer interface {
	// Download writes a backup. That is complete only if the answer is DONE.
	Download(ctx context.Context, principal Principal, command *v1.DoRequest, to io.Writer) (*v1.DoResponse, error)
	// Upload reads a backup.
	Upload(ctx context.Context, principal Principal, command *v1.DoRequest, from io.Reader) (*v1.DoResponse, error)
}

// transfer is one call of a route. As a Writer it is the body of a download.
type transfer struct {
	w         http.ResponseWriter
	principal Principal
	command   v1.DoRequest
	rest      *bufio.Reader // of the request's body
	started   bool          // data has been sent
}

// upload is the body of an upload.
type upload struct {
	io.Reader
	control *http.ResponseController
	once    sync.Once
}

// Interrupt fails a Read that waits for the client, and the later ones. The answer can still be sent.
func (u *upload) Interrupt() {
	u.once.Do(func() { _ = u.control.SetReadDeadline(time.Now()) }) // or the client is gone
}

func handleTransfers(mux *http.ServeMux, member Transferer) {
	route := func(path string, run func(context.Context, *transfer) (*v1.DoResponse, error)) {
		mux.HandleFunc("POST "+path, func(w http.ResponseWriter, r *http.Request) {
			t := &transfer{w: w, rest: bufio.NewReaderSize(r.Body, largest)}
			err := t.begin(r.Context())
			var response *connect.Response[v1.DoResponse]
			if err == nil {
				if refusal := refuseBeyondLimits(&t.command); refusal != nil {
					t.end(refusal)
					return
				}
				response, err = answer(run(r.Context(), t))
			}
			switch {
			case err == nil:
				t.end(response.Msg)
			case t.started:
				panic(http.ErrAbortHandler) // the only way left to tell the client
			default:
				writeError(w, err)
			}
		})
	}
	route(downloadPath, func(ctx context.Context, t *transfer) (*v1.DoResponse, error) {
		_, _ = t.rest.Discard(largest) // the server notices that the client is gone only after the end of its request
		return member.Download(ctx, t.principal, &t.command, t)
	})
	route(uploadPath, func(ctx context.Context, t *transfer) (*v1.DoResponse, error) {
		body := &upload{Reader: t.rest, control: http.NewResponseController(t.w)}
		defer body.once.Do(func() {}) // the response must not be touched after its handler has returned
		return member.Upload(ctx, t.principal, &t.command, body)
	})
}

// writeError answers in Connect's form, whatever the type of the request's body.
func writeError(w http.ResponseWriter, err error) {
	_ = connect.NewErrorWriter().Write(w, &http.Request{Method: http.MethodPost, Header: http.Header{"Content-Type": {jsonType}}}, err)
}

// begin authorizes the caller, and reads the request.
func (t *transfer) begin(ctx context.Context) (err error) {
	if t.principal, err = allow(ctx, Admin); err != nil {
		return err
	}
	line, err := t.rest.ReadSlice('\n')
	if err == nil || errors.Is(err, io.EOF) {
		err = plain{}.Unmarshal(line, &t.command)
	}
	if err != nil {
		return connect.NewError(connect.CodeInvalidArgument, fmt.Errorf("the body must begin with a DoRequest as one line of JSON: %w", err))
	}
	return nil
}

func (t *transfer) Write(b []byte) (int, error) {
	if !t.started {
		t.started = true
		t.w.Header().Set("Content-Type", archiveType)
		t.w.Header().Set("Trailer", answerTrailer)
	}
	return t.w.Write(b)
}

func (t *transfer) end(response *v1.DoResponse) {
	text, err := plain{}.Marshal(response)
	switch {
	case err != nil:
		panic(http.ErrAbortHandler)
	case t.started:
		t.w.Header().Set(answerTrailer, string(text))
		return
	}
	t.w.Header().Set("Content-Type", jsonType)
	if response.State == v1.DoResponse_REFUSED {
		t.w.WriteHeader(http.StatusConflict) // so that curl --fail does not store a refusal as a backup
	}
	_, _ = t.w.Write(text) // or the client is gone
}
