package member

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/member/link"
)

// Request is what a machine says that wants to join.
type Request struct {
	Secret    []byte                 `json:"secret"`
	Name      string                 `json:"name"`
	Addresses [model.NumLinks]string `json:"addresses"`
	// Protocol is the newest one that it speaks. Releases before protocol 12 omit it.
	Protocol uint8 `json:"protocol,omitempty"`
}

// Welcome is the answer.
type Welcome struct {
	Refused  string                       `json:"refused,omitempty"` // why it may not join
	ID       model.NodeID                 `json:"id,omitempty"`
	Name     string                       `json:"name,omitempty"`
	Founder  model.NodeID                 `json:"founder,omitempty"`
	Contacts map[model.NodeID]link.Member `json:"contacts,omitempty"`
}

// ErrRefused is wrapped by Join when the pool does not take the machine in.
var ErrRefused = errors.New("the pool refused")

// joinTime is how long the pool may take to decide, as operators' orders may.
const joinTime = 30 * time.Second

// Join asks the pool that made the token to take this machine in, and returns who it is from now on.
func Join(ctx context.Context, t *Token, name string, addresses [model.NumLinks]string) (*Identity, error) {
	return JoinOver(ctx, nil, t, name, addresses)
}

// JoinOver is like Join on the given network; nil: TCP. It dials from any address of the machine.
func JoinOver(ctx context.Context, network link.Network, t *Token, name string, addresses [model.NumLinks]string) (*Identity, error) {
	key, err := NewKey()
	if err != nil {
		return nil, err
	}
	i := &Identity{Pool: t.Pool, Role: t.Role, Key: key}
	ctx, cancel := context.WithTimeout(ctx, joinTime)
	defer cancel()
	conn, err := link.DialJoin(ctx, network, "", t.Address, t.Key, i.PrivateKey())
	if err != nil {
		return nil, fmt.Errorf("reach the pool %s: %w", t.Pool, err)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	var welcome Welcome
	request := Request{Secret: t.Secret, Name: name, Addresses: addresses, Protocol: model.NewestProtocol()}
	if err := json.NewEncoder(conn).Encode(request); err != nil {
		return nil, err
	}
	if err := json.NewDecoder(conn).Decode(&welcome); err != nil {
		return nil, fmt.Errorf("%s does not answer; it is unknown whether this machine has joined: %w", t.Address, err)
	}
	if welcome.Refused != "" {
		return nil, fmt.Errorf("%w: %s", ErrRefused, welcome.Refused)
	}
	i.ID, i.Name, i.Founder, i.Contacts = welcome.ID, welcome.Name, welcome.Founder, welcome.Contacts
	return i, nil
}

// largestRequest is far more than a machine has to say. Nobody knows yet who it is.
const largestRequest = 4 << 10

// Serve answers one machine that wants to join; admit decides.
func Serve(conn net.Conn, key link.Fingerprint, admit func(link.Member, Request) (Welcome, error)) error {
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(joinTime)); err != nil {
		return err
	}
	var r Request
	if err := json.NewDecoder(io.LimitReader(conn, largestRequest)).Decode(&r); err != nil {
		return err
	}
	welcome, err := admit(link.Member{Name: r.Name, Key: key, Addresses: r.Addresses}, r)
	if err != nil {
		welcome = Welcome{Refused: err.Error()}
	}
	return errors.Join(err, json.NewEncoder(conn).Encode(welcome))
}
