package channel

import (
	"bufio"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/xen/internal/notify/incident"
	"holdfast/xen/internal/settings"
)

func TestEscapeChat(t *testing.T) {
	for text, want := range map[string]string{ // | stands for the zero-width space
		"[plant] WARNING: host b is unreachable": "[plant] WARNING: host b is unreachable",
		"holdfast start db_1 at 02:14, 10.0.0.1": "holdfast start db_1 at 02:14, 10.0.0.1",
		"<!channel> <@U1> & <b>":                 "&lt;!channel&gt; &lt;@|U1&gt; &amp; &lt;b&gt;",
		"@all #ward ~ward":                       "@|all #|ward ∼ward",
		"[a](https://example.org) ![b](c)":       "[a]|(https:|//example.|org) ![b]|(c)",
		"www.example.org mailto:it":              "www.|example.|org mailto:|it",
		"**a** _b_ `c` \"d\"":                    "∗∗a∗∗ ˍb_ ˋcˋ \"d\"",
	} {
		assert.Equal(t, want, strings.ReplaceAll(escapeChat(text), zeroWidthSpace, "|"))
	}
}

func TestWebhook(t *testing.T) {
	var redirected atomic.Bool
	bodies := make(chan map[string]any, 1)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch code, err := strconv.Atoi(r.URL.Path[1:]); {
		case err != nil:
			redirected.Store(true)
		case code == http.StatusOK:
			var body map[string]any
			assert.Equal(t, "application/json", r.Header.Get("Content-Type"))
			assert.NoError(t, json.NewDecoder(r.Body).Decode(&body))
			bodies <- body
		default:
			http.Redirect(w, r, "/elsewhere", code)
		}
	}))
	defer server.Close()
	post := func(code int) error {
		v := settings.Values{WebhookURL: settings.Secret(fmt.Sprintf("%s/%d", server.URL, code))}
		return Send(t.Context(), nil, v, Webhook, incident.Message{Subject: `<!here> "}`, Body: "text\n"})
	}
	require.NoError(t, post(http.StatusOK))
	require.Equal(t, map[string]any{"text": "&lt;!here&gt; \"}\n\ntext\n", "mrkdwn": false, "unfurl_links": false}, <-bodies)
	require.ErrorContains(t, post(http.StatusFound), "redirect")
	require.ErrorContains(t, post(http.StatusTemporaryRedirect), "redirect")
	require.False(t, redirected.Load())
	require.EqualError(t, post(http.StatusNotFound), "the server answers 404 Not Found")
	require.ErrorIs(t, post(http.StatusRequestEntityTooLarge), ErrRejected)
}

// served returns a dialer whose connections are served in memory.
func served(serve func(net.Conn)) Dialer {
	return func(context.Context, string, string) (net.Conn, error) {
		client, server := net.Pipe()
		go serve(server)
		return client, nil
	}
}

var values = settings.Parse(map[string]string{
	"mail.server": "127.0.0.1", "mail.to": "it@example.org", "mail.user": "plant", "mail.password": "s3cr3t",
	"webhook.url": "https://127.0.0.1/s3cr3t", "heartbeat.url": "http://127.0.0.1/s3cr3t",
})

func TestServerThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, name := range Configured(values) {
			began := time.Now()
			err := Send(t.Context(), served(func(net.Conn) {}), values, name, incident.Message{})
			require.ErrorIs(t, err, errTimeout, name)
			require.Equal(t, Timeout, time.Since(began), name)
		}
	})
}

func TestTimeoutBeforeTheContextEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hangs := served(func(net.Conn) {})
		require.ErrorIs(t, postWebhook(t.Context(), hangs, values.WebhookURL, incident.Message{}), errTimeout)
		require.ErrorIs(t, sendMail(t.Context(), hangs, values.Mail, incident.Message{}), errTimeout)
	})
}

func TestStartTLSIsRequired(t *testing.T) {
	commands := make(chan string, 10)
	err := Send(t.Context(), served(func(conn net.Conn) {
		defer close(commands)
		fmt.Fprint(conn, "220 ready\r\n")
		for lines := bufio.NewScanner(conn); lines.Scan(); {
			commands <- lines.Text()
			fmt.Fprint(conn, "250-hello\r\n250 AUTH PLAIN\r\n")
		}
	}), values, Mail, incident.Message{})
	require.ErrorContains(t, err, "does not support STARTTLS")
	for command := range commands {
		require.True(t, strings.HasPrefix(command, "EHLO "), command)
	}
}

func TestOneRecipientIsRefused(t *testing.T) {
	v := settings.Parse(map[string]string{"mail.server": "127.0.0.1", "mail.security": "none", "mail.to": "it@example.org,ward@example.org"})
	for refusal, temporary := range map[string]bool{"550 no such user": false, "452 mailbox full": true} {
		err := Send(t.Context(), served(func(conn net.Conn) {
			fmt.Fprint(conn, "220 ready\r\n")
			for lines, inData := bufio.NewScanner(conn), false; lines.Scan(); {
				switch line := lines.Text(); {
				case inData && line != ".":
				case line == "DATA":
					inData = true
					fmt.Fprint(conn, "354 go on\r\n")
				case strings.HasPrefix(line, "RCPT TO:<ward@"):
					fmt.Fprint(conn, refusal+"\r\n")
				default:
					inData = false
					fmt.Fprint(conn, "250 ok\r\n")
				}
			}
		}), v, Mail, incident.Message{})
		var partial *PartialError
		require.ErrorAs(t, err, &partial)
		require.Equal(t, v.Mail.To[:1], partial.Served)
		require.Equal(t, temporary, partial.Temporary, refusal)
	}
}

func TestErrorsHaveNoSecrets(t *testing.T) {
	plain := base64.StdEncoding.EncodeToString([]byte("\x00plant\x00s3cr3t"))
	err := mailError(t.Context(), values.Mail, fmt.Errorf("535 s3cr3t in\r\n%s is wrong", plain))
	require.EqualError(t, err, "127.0.0.1:587: 535 (password) in  (password) is wrong")

	unresolved := func(context.Context, string, string) (net.Conn, error) { return nil, &net.DNSError{Name: "s3cr3t"} }
	require.EqualError(t, Send(t.Context(), unresolved, values, Webhook, incident.Message{}), "the server's name cannot be resolved")
}
