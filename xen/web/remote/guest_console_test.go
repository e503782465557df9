package remote_test

import (
	"context"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	rpc "holdfast/xen/api/holdfast/v1/holdfastv1connect"
)

// webSocket returns the HTTP status of the handshake, and with 101 the connection and its greeting.
func (c caller) webSocket(path string) (ws *websocket.Conn, status int, greeting string) {
	c.t.Helper()
	ws, response, err := websocket.Dial(c.t.Context(), c.url+path, &websocket.DialOptions{
		HTTPClient: &http.Client{Transport: c.transport}, HTTPHeader: c.header,
	})
	require.NotNil(c.t, response, "%v", err)
	if err != nil {
		return nil, response.StatusCode, ""
	}
	c.t.Cleanup(func() { _ = ws.CloseNow() })
	_, text, err := ws.Read(c.t.Context())
	require.NoError(c.t, err)
	return ws, response.StatusCode, string(text)
}

func TestEveryWebSocket(t *testing.T) {
	inPool(t, func(t *testing.T, p *pool) {
		p.B.Protect("db", "ha")
		columns, foreign := p.callers()
		letters := map[int]string{http.StatusSwitchingProtocols: "y", http.StatusForbidden: "n", http.StatusUnauthorized: "-"}
		for path, want := range webSockets {
			got := ""
			for _, c := range slices.Concat(foreign, columns) {
				ws, status, greeting := c.webSocket(path + "?vm=db")
				if got += letters[status]; ws != nil {
					assert.JSONEq(t, `{"host": "b", "level": "ha"}`, greeting)
				}
			}
			assert.Equal(t, strings.Repeat("n", len(foreign))+strings.ReplaceAll(want, " ", ""), got, path)
			assert.Equal(t, http.StatusMethodNotAllowed, columns[2].post(path+"?vm=db", "{}").StatusCode, path)
			assert.Equal(t, http.StatusUpgradeRequired, columns[2].send(http.MethodGet, path+"?vm=db", "").StatusCode, path)
		}
		time.Sleep(5 * time.Second)
		for _, text := range []string{"operator opened the screen of db on b.", "admin opened the serial console of db on b."} {
			assert.True(t, slices.ContainsFunc(p.events(p.W), func(e *v1.Event) bool { return e.Text == text && e.Vm == "db" }), text)
		}
	})
}

func TestGuestConsoleEndsWithAccess(t *testing.T) {
	for name, end := range map[string]func(*pool, caller){
		"removal":    func(p *pool, _ caller) { p.remove("it") },
		"lower role": func(p *pool, _ caller) { p.invite("it", "viewer") },
		"log-out":    func(_ *pool, c caller) { c.post(rpc.AccessLogOutProcedure, "{}") },
		"expiry":     func(*pool, caller) { time.Sleep(sessionTime - quietTime) },
		"remote off": func(p *pool, _ caller) { p.set("remote.enabled", "off") },
		"no quorum":  func(p *pool, _ caller) { p.B.PowerOff(); p.W.PowerOff() },
	} {
		t.Run(name, func(t *testing.T) {
			inPool(t, func(t *testing.T, p *pool) {
				p.A.Protect("db", "ha")
				p.set("remote.session", sessionTime.String())
				c := p.browser(p.A, "it", "operator")
				ws, _, _ := c.webSocket("/v1/serial?vm=db")
				ctx, cancel := context.WithTimeout(t.Context(), 2*sessionTime)
				defer cancel()
				conn := websocket.NetConn(ctx, ws, websocket.MessageBinary)
				defer conn.Close()
				ended := make(chan struct{})
				go func() {
					defer close(ended)
					_, _ = io.Copy(io.Discard, conn)
				}()
				select {
				case <-ended:
					require.Fail(t, "it has ended for no reason")
				case <-time.After(quietTime):
				}
				end(p, c)
				select {
				case <-ended:
				case <-time.After(15 * time.Second):
					require.Fail(t, "it is still open")
				}
			})
		})
	}
}

const (
	sessionTime = time.Minute
	quietTime   = 35 * time.Second // longer than the body of a request may take
)
