package notify_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/observe/notify/channel"
	"holdfast/xen/testbed/daemontest"
)

// refuser is a webhook's server that gives each post the same answer. It accepts every heartbeat.
type refuser struct {
	mu           sync.Mutex
	answer       string // the status, and any headers
	posts, beats int
}

func (s *refuser) dial(context.Context, string, string) (net.Conn, error) {
	client, server := net.Pipe()
	go func() {
		defer server.Close()
		r, err := http.ReadRequest(bufio.NewReader(server))
		if err != nil {
			return
		}
		_, _ = io.Copy(io.Discard, r.Body)
		s.mu.Lock()
		answer := s.answer
		if r.Method == http.MethodGet {
			s.beats, answer = s.beats+1, "200 OK"
		} else {
			s.posts++
		}
		s.mu.Unlock()
		fmt.Fprintf(server, "HTTP/1.1 %s\r\nContent-Length: 0\r\n\r\n", answer)
	}()
	return client, nil
}

// answerFor gives an answer for some time, and returns how many requests came.
func (s *refuser) answerFor(d time.Duration, answer string) (posts, beats int) {
	s.mu.Lock()
	s.answer, s.posts, s.beats = answer, 0, 0
	s.mu.Unlock()
	time.Sleep(d)
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.posts, s.beats
}

// startWithRefuser starts a pool whose webhook and heartbeat go to a refuser.
func startWithRefuser(t *testing.T) (*daemontest.Pool, *refuser) {
	server := &refuser{}
	p := startWithDialers(t, func(string) channel.Dialer { return server.dial })
	set(t, p.A, "webhook.url=http://127.0.0.1/hook", "heartbeat.url=http://127.0.0.1/beat", "alert.after=2s", "report.at=off")
	return p, server
}

func TestServerThatDefersAndThenRejectsAnAlert(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p, server := startWithRefuser(t)
		channel := func() *v1.AlertStatusResponse_Channel { return alertStatus(t, p.A).Members[0].Channels[0] }

		p.B.PowerOff()
		posts, beats := server.answerFor(30*time.Second, "429 Too Many Requests\r\nRetry-After: 30")
		require.Equal(t, 1, posts, "all members wait")
		require.Equal(t, 1, beats)

		posts, _ = server.answerFor(25*time.Second, "400 Bad Request")
		require.Equal(t, 2, posts)
		require.Zero(t, channel().Queued)
		require.True(t, channel().Dropped)
		p.W.Stop() // it calls the heartbeat, and must remember
		p.W.Start()
		_, beats = server.answerFor(65*time.Second, "200 OK")
		require.Zero(t, beats, "nobody has been told of the failure")

		testAlerts(t, p.A)
		_, beats = server.answerFor(62*time.Second, "200 OK")
		require.Positive(t, beats)
		require.False(t, channel().Dropped)
		require.Nil(t, channel().FailingSince)
	})
}

func TestNewWebhookDoesNotWaitForTheOldOne(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p, server := startWithRefuser(t)
		p.B.PowerOff()
		posts, _ := server.answerFor(15*time.Second, "503 Service Unavailable\r\nRetry-After: 600")
		require.Equal(t, 1, posts)
		set(t, p.A, "webhook.url=http://127.0.0.1/other")
		server.answerFor(5*time.Second, "200 OK")
		require.Zero(t, alertStatus(t, p.A).Members[0].Channels[0].Queued)
	})
}
