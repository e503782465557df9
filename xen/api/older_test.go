package api

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/api/holdfast/v1/holdfastv1connect"
)

// olderDaemon does not know some fields. It accepts every other request, and keeps it.
type olderDaemon struct {
	unknown  []string
	accepted [][]byte
}

func (d *olderDaemon) RoundTrip(r *http.Request) (*http.Response, error) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, err
	}
	w := httptest.NewRecorder()
	w.Header().Set("Content-Type", "application/json")
	for _, field := range d.unknown {
		if bytes.Contains(body, []byte(`"`+field+`"`)) {
			refusal := plain{}.Unmarshal([]byte(`{"`+field+`": 1}`), &v1.Clear{})
			w.WriteHeader(http.StatusBadRequest)
			err = json.NewEncoder(w).Encode(map[string]string{"code": "invalid_argument", "message": "unmarshal message: " + refusal.Error()})
			return w.Result(), err
		}
	}
	d.accepted = append(d.accepted, body)
	_, err = w.WriteString(`{"state": "DONE"}`)
	return w.Result(), err
}

func (d *olderDaemon) client() client {
	c := client{http: &http.Client{Transport: d}}
	c.PoolClient = ServiceClient(c, holdfastv1connect.NewPoolClient)
	return c
}

func TestOnlyOptionalFieldsAreLeftOutForAnOlderDaemon(t *testing.T) {
	d := &olderDaemon{unknown: []string{"connected", "shutdownSeconds"}}
	request := &v1.DoRequest{Order: &v1.DoRequest_CloneVm{CloneVm: &v1.CloneVM{Vm: "db", As: &v1.NewVM{Name: "test", Connected: true}}}}
	original := proto.Clone(request)
	_, err := d.client().Do(t.Context(), connect.NewRequest(request))
	require.NoError(t, err)
	require.Len(t, d.accepted, 1)
	require.JSONEq(t, `{"cloneVm": {"vm": "db", "as": {"name": "test"}}}`, string(d.accepted[0]))
	require.True(t, proto.Equal(original, request), "the caller's request has changed")

	request.ShutdownSeconds = new(uint32(0))
	_, err = d.client().Do(t.Context(), connect.NewRequest(request))
	require.Equal(t, connect.CodeUnimplemented, connect.CodeOf(err))
	require.ErrorContains(t, err, "does not know the field shutdownSeconds")
	require.Len(t, d.accepted, 1)
}

func TestTransferSendsAnOlderDaemonOnlyFieldsThatAreSet(t *testing.T) {
	d := &olderDaemon{unknown: []string{"spillLimitBytes"}}
	for limit, want := range []error{nil, connect.NewError(connect.CodeUnimplemented, nil)} {
		backup := &v1.DoRequest{Order: &v1.DoRequest_Backup{Backup: &v1.Backup{Vm: "db", SpillLimitBytes: uint64(limit)}}}
		response, err := d.client().post(t.Context(), "/", backup, strings.NewReader(""))
		require.NoError(t, err)
		_, err = readAnswer(response)
		require.Equal(t, connect.CodeOf(want), connect.CodeOf(err), "%v", err)
	}
	require.Len(t, d.accepted, 1)
}
