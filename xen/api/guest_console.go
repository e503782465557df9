package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"

	"connectrpc.com/connect"
	"github.com/coder/websocket"

	"holdfast/xen/base/relay"
)

// GuestConsole is a way to use a guest without its network. Each is a WebSocket, for operators.
//
//	GET /v1/screen?vm=NAME   ─►  a greeting, then VNC
//	GET /v1/serial?vm=NAME   ─►  a greeting, then the bytes of the serial port
//
// The greeting is a text message, and all others are binary. It carries errors too, because a browser does not tell a script why a handshake
// has failed. The member closes the WebSocket when the guest ends or moves, and the client opens a new one.
type GuestConsole string

// The guest consoles.
const (
	Screen GuestConsole = "screen"
	Serial GuestConsole = "serial"
)

const (
	screenPath = "/v1/" + string(Screen)
	serialPath = "/v1/" + string(Serial)

	// openTimeout is how long a client waits for the greeting.
	openTimeout = 20 * time.Second
)

// IsGuestConsole reports whether a route is the WebSocket of a guest console.
func IsGuestConsole(path string) bool { return path == screenPath || path == serialPath }

// Name returns the console as a sentence has it.
func (c GuestConsole) Name() string {
	if c == Serial {
		return "serial console"
	}
	return string(c)
}

// GuestStream is an open guest console.
type GuestStream struct {
	io.ReadWriteCloser
	Host  string // that runs the guest
	Level string // of the VM
}

// GuestConsoleServer is a Member that connects callers to guest consoles.
type GuestConsoleServer interface {
	// ServeGuestConsole returns a stream that ends with ctx at the latest. Its error has a code; CodeUnavailable means that a later
	// attempt may succeed, as when the VM is off.
	ServeGuestConsole(ctx context.Context, principal Principal, vm string, console GuestConsole) (*GuestStream, *connect.Error)
}

// GuestConsoleClient opens guest consoles. The clients that Dial, DialWith and DialRemote return implement it.
type GuestConsoleClient interface {
	// OpenGuestConsole returns a stream that ends with ctx at the latest. Its errors are like those of the other calls.
	OpenGuestConsole(ctx context.Context, vm string, console GuestConsole) (*GuestStream, error)
}

// greeting has either a host, or an error in Connect's form.
type greeting struct {
	Host    string       `json:"host,omitempty"`
	Level   string       `json:"level,omitempty"`
	Code    connect.Code `json:"code,omitempty"`
	Message string       `json:"message,omitempty"`
}

func handleGuestConsoles(mux *http.ServeMux, member GuestConsoleServer) {
	for path, console := range map[string]GuestConsole{screenPath: Screen, serialPath: Serial} {
		mux.HandleFunc("GET "+path, func(w http.ResponseWriter, r *http.Request) {
			ws, err := websocket.Accept(w, r, nil) // it refuses another Origin
			if err != nil {
				return // it has answered
			}
			ctx := r.Context()
			conn := websocket.NetConn(ctx, ws, websocket.MessageBinary)
			defer conn.Close()
			stream, refusal := member.ServeGuestConsole(ctx, PrincipalOf(ctx), r.URL.Query().Get("vm"), console)
			if refusal != nil {
				greet(ctx, ws, greeting{Code: refusal.Code(), Message: refusal.Message()})
				return
			}
			greet(ctx, ws, greeting{Host: stream.Host, Level: stream.Level})
			relay.Run(ctx, conn, stream)
		})
	}
}

func greet(ctx context.Context, ws *websocket.Conn, g greeting) {
	text, _ := json.Marshal(g)                     // it has only strings
	_ = ws.Write(ctx, websocket.MessageText, text) // a failure closes the connection
}

func (c client) OpenGuestConsole(ctx context.Context, vm string, console GuestConsole) (*GuestStream, error) {
	opening, cancel := context.WithTimeout(ctx, openTimeout)
	defer cancel()
	address := fmt.Sprintf("%s/v1/%s?vm=%s", baseURL, console, url.QueryEscape(vm))
	ws, response, err := websocket.Dial(opening, address, &websocket.DialOptions{HTTPClient: c.http})
	if err != nil {
		return nil, handshakeError(response, err)
	}
	var g greeting
	_, text, err := ws.Read(opening)
	if err == nil {
		err = json.Unmarshal(text, &g)
	}
	if err == nil && g.Code != 0 {
		err = connect.NewWireError(g.Code, errors.New(g.Message))
	}
	if err != nil {
		_ = ws.CloseNow()
		return nil, err
	}
	return &GuestStream{ReadWriteCloser: websocket.NetConn(ctx, ws, websocket.MessageBinary), Host: g.Host, Level: g.Level}, nil
}

// handshakeError returns the member's refusal, if it has answered. A role that it denies for lack of quorum returns by itself.
func handshakeError(response *http.Response, err error) error {
	if response == nil || response.StatusCode < http.StatusBadRequest {
		return err
	}
	_, refusal := readAnswer(response)
	if refusal == nil {
		return err
	}
	if response.StatusCode == http.StatusForbidden && response.Header.Get(QuorumHeader) == "false" {
		return connect.NewWireError(connect.CodeUnavailable, errors.New(reason(refusal)))
	}
	return refusal
}
