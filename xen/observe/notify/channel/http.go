package channel

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"time"

	"holdfast/xen/observe/notify/incident"
	"holdfast/xen/pool/settings"
)

// payload is what the incoming webhooks of Slack and Mattermost have in common. Mattermost ignores the switches.
type payload struct {
	Text        string `json:"text"`
	Markdown    bool   `json:"mrkdwn"`
	UnfurlLinks bool   `json:"unfurl_links"`
}

func postWebhook(ctx context.Context, dial Dialer, url settings.Secret, m incident.Message) error {
	body, err := json.Marshal(payload{Text: escapeChat(m.Subject + "\n\n" + m.Body)})
	if err != nil {
		return err
	}
	return request(ctx, dial, http.MethodPost, url, body)
}

func callHeartbeat(ctx context.Context, dial Dialer, url settings.Secret) error {
	return request(ctx, dial, http.MethodGet, url, nil)
}

// zeroWidthSpace is invisible, and keeps a chat server from recognizing what it interrupts.
const zeroWidthSpace = "\u200b"

var (
	// Slack shows a backslash that escapes Markdown, so its characters are replaced by ones that look alike. Both decode the entities.
	chatEscapes = strings.NewReplacer(
		"&", "&amp;", "<", "&lt;", ">", "&gt;",
		"@", "@"+zeroWidthSpace, "#", "#"+zeroWidthSpace, "](", "]"+zeroWidthSpace+"(", "]:", "]"+zeroWidthSpace+":",
		"*", "∗", "`", "ˋ", "~", "∼",
	)
	// linkStart matches within a URL or a bare domain name, both of which would become links.
	linkStart = regexp.MustCompile(`([.:])([\pL/])`)
	// emphasis matches underscores that begin a word. Those within one mean nothing.
	emphasis = regexp.MustCompile(`(^|[^\pL\pN_])_+`)
)

// escapeChat makes a text one that mentions nobody, links nowhere and has no formatting.
func escapeChat(text string) string {
	text = emphasis.ReplaceAllStringFunc(text, strings.NewReplacer("_", "ˍ").Replace)
	return linkStart.ReplaceAllString(chatEscapes.Replace(text), "$1"+zeroWidthSpace+"$2")
}

// request follows no redirect, which could take the message to another server. It ignores the answer's text, which may repeat the URL.
func request(ctx context.Context, dial Dialer, method string, url settings.Secret, body []byte) error {
	r, err := http.NewRequestWithContext(ctx, method, url.Reveal(), bytes.NewReader(body))
	if err != nil {
		return networkError(ctx, err)
	}
	r.Header.Set("User-Agent", "Holdfast")
	if body != nil {
		r.Header.Set("Content-Type", "application/json")
	}
	transport := &http.Transport{
		Proxy: http.ProxyFromEnvironment, DialContext: dial, DisableKeepAlives: true, TLSHandshakeTimeout: Timeout, MaxResponseHeaderBytes: 64 << 10,
	}
	defer transport.CloseIdleConnections()
	client := http.Client{Transport: transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	answer, err := client.Do(r)
	if err != nil {
		return networkError(ctx, err)
	}
	_ = answer.Body.Close()
	switch code, text := answer.StatusCode, http.StatusText(answer.StatusCode); {
	case code/100 == 2:
		return nil
	case code/100 == 3:
		return fmt.Errorf("the server answers with a redirect (%d), which is not followed; set the URL that it leads to", code)
	case code == http.StatusBadRequest && body != nil:
		return fmt.Errorf("%w: %d %s; it must accept Slack's format, for which Discord needs /slack at the end of the URL", ErrRejected, code, text)
	case code == http.StatusRequestEntityTooLarge:
		return fmt.Errorf("%w: %d %s", ErrRejected, code, text)
	default:
		return answerError{code, parseRetryAfter(answer.Header.Get("Retry-After"))}
	}
}

// answerError is an answer after which the same request may succeed later.
type answerError struct {
	code       int
	retryAfter time.Duration
}

func (e answerError) Error() string {
	return fmt.Sprintf("the server answers %d %s", e.code, http.StatusText(e.code))
}

// maxRetryAfter keeps one wrong answer from holding back alerts for days.
const maxRetryAfter = 10 * time.Minute

// RetryAfter returns for how long the server that caused an error of Send wants no further request, or 0.
func RetryAfter(err error) time.Duration {
	answer, _ := errors.AsType[answerError](err)
	return answer.retryAfter
}

// parseRetryAfter reads seconds or a date (RFC 9110, 10.2.3).
func parseRetryAfter(value string) (wait time.Duration) {
	if seconds, err := strconv.ParseUint(value, 10, 32); err == nil {
		wait = time.Duration(seconds) * time.Second
	} else if date, err := http.ParseTime(value); err == nil {
		wait = time.Until(date)
	}
	return min(max(wait, 0), maxRetryAfter)
}
