package guestagent

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// scripted is a guest that synchronizes properly, and then sends whatever its script has for a command.
type scripted struct {
	mu       sync.Mutex
	replies  map[string]string
	commands []string
}

func (g *scripted) open() (io.ReadWriteCloser, error) {
	daemon, guest := net.Pipe()
	go func() {
		for lines := bufio.NewScanner(guest); lines.Scan(); {
			_, _ = io.WriteString(guest, g.answer(lines.Text())) // the next read fails too
		}
	}()
	return daemon, nil
}

func (g *scripted) answer(line string) string {
	var request struct {
		Execute   string
		Arguments struct{ ID int64 }
	}
	_ = json.Unmarshal([]byte(strings.TrimPrefix(line, "\xff")), &request)
	if request.Execute == "guest-sync-delimited" {
		return fmt.Sprintf("{\"return\": 1}\n{\"return\": \"thaw\xff{\"return\": %d}\n", request.Arguments.ID) // after what an earlier session left
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.commands = append(g.commands, request.Execute)
	return g.replies[request.Execute]
}

func (g *scripted) got() []string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.commands
}

const (
	status, freeze, thaw = "guest-fsfreeze-status", "guest-fsfreeze-freeze", "guest-fsfreeze-thaw"
	interfaces           = "guest-network-get-interfaces"
	refusal              = `{"error": {"desc": "\u001b[2J"}}` + "\n"
)

func returns(value string) string { return `{"return": ` + value + "}\n" }

func TestRepliesAreNotTrusted(t *testing.T) {
	many := strings.Repeat(`{"ip-address": "10.0.0.1"},`, 100)
	for name, c := range map[string]struct {
		reply string
		want  []netip.Addr
		err   error
	}{
		"odd addresses": {
			reply: returns(`[{"ip-addresses": [` + many + `{"ip-address": "<b>"}, {"ip-address": "fe80::1"}, {"ip-address": "2001:db8::1%<b>"}]}]`),
			want:  []netip.Addr{netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("2001:db8::1")},
		},
		"another type":    {reply: returns(`7`)},
		"a refusal":       {reply: refusal},
		"nothing":         {err: errNoAddresses},
		"an endless line": {reply: strings.Repeat("[", 2*maxReply), err: errNoAddresses},
		"endless lines":   {reply: strings.Repeat(strings.Repeat("x", 1023)+"\n", 2*maxReceived>>10), err: errNoAddresses},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := &scripted{replies: map[string]string{status: refusal, interfaces: c.reply}}
				addresses, err := New(g.open).check(t.Context(), true)
				require.Equal(t, c.err, err)
				require.Equal(t, c.want, addresses)
			})
		})
	}
}

func TestWhileFrozen(t *testing.T) {
	for name, c := range map[string]struct {
		frozen, thawed string
		takes          time.Duration
		cancel         bool
		want           string
	}{
		"in time":               {frozen: returns("2"), thawed: returns("2")},
		"cancelled":             {frozen: returns("2"), thawed: returns("2"), takes: time.Second, cancel: true},
		"too slow":              {frozen: returns("2"), thawed: returns("2"), takes: time.Hour, want: "it was thawed early, after 10s"},
		"VSS has given up":      {frozen: returns("2"), thawed: refusal, want: "the guest agent has refused guest-fsfreeze-thaw"},
		"thawed by another":     {frozen: returns("2"), thawed: returns("0"), want: "something else had thawed it"},
		"no file system":        {frozen: returns("0"), thawed: returns("0"), want: "it has no file system that can be frozen"},
		"the freeze never ends": {want: "the guest agent does not answer"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := &scripted{replies: map[string]string{freeze: c.frozen, thaw: c.thawed}}
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				var during []string
				a := New(g.open)
				err := a.WhileFrozen(ctx, func() {
					if c.cancel {
						cancel()
					}
					time.Sleep(c.takes)
					during = g.got()
				})
				if c.want == "" {
					require.NoError(t, err)
					require.Equal(t, []string{freeze}, during)
				} else {
					require.EqualError(t, err, c.want)
				}
				if c.takes > maxFrozen {
					require.Equal(t, []string{freeze, thaw}, during)
				}
				g.replies[status], g.replies[thaw] = returns(`"thawed"`), returns("0")
				_, err = a.check(t.Context(), false)
				require.NoError(t, err)
				require.ElementsMatch(t, []string{freeze, thaw, status}, g.got(), "it is thawed once, at the latest by the next check")
			})
		})
	}
}

func TestBrokenPortIsNoSilenceOfTheGuest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, opened := &scripted{replies: map[string]string{status: returns(`"frozen"`), thaw: returns("1"), interfaces: returns("[]")}}, false
		a := New(func() (io.ReadWriteCloser, error) {
			if opened {
				return nil, io.ErrClosedPipe
			}
			opened = true
			return g.open()
		})
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		var reports []State
		a.Watch(ctx, func(s State) { reports = append(reports, s) })
		require.Equal(t, []State{{Found: true}}, reports)
		require.Equal(t, []string{status, thaw, interfaces}, g.got())
	})
}

func TestWhatCountsAsSilence(t *testing.T) {
	for name, c := range map[string]struct {
		replies map[string]string
		silent  bool
	}{
		"its addresses take too long": {replies: map[string]string{status: returns(`"thawed"`)}},
		"it cannot thaw":              {replies: map[string]string{status: returns(`"frozen"`), thaw: refusal}, silent: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
				defer cancel()
				var last State
				New((&scripted{replies: c.replies}).open).Watch(ctx, func(s State) { last = s })
				require.True(t, last.Found)
				require.Equal(t, c.silent, last.Silent > time.Minute)
			})
		})
	}
}

func FuzzReplies(f *testing.F) {
	f.Add(returns(`[{"ip-addresses": [{"ip-address": "10.0.0.1"}]}]`))
	f.Fuzz(func(t *testing.T, reply string) {
		synctest.Test(t, func(t *testing.T) {
			g := &scripted{replies: map[string]string{status: reply, thaw: reply, interfaces: reply}}
			addresses, _ := New(g.open).check(t.Context(), true)
			require.LessOrEqual(t, len(addresses), maxAddresses)
		})
	})
}
