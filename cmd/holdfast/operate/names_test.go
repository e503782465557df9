package operate

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/testbed/daemontest"
)

func TestNewMembersAndVMsNeedNamesOfTheirOwn(t *testing.T) {
	daemontest.Virtual(t, func(t *testing.T) {
		p := daemontest.Start(t)
		p.A.Protect("db", "restart")
		for _, name := range []string{"../x", "c\nd", "\x1b[2K", "c d", strings.Repeat("c", 64)} {
			require.Regexp(t, `^holdfast: refused: "[ -~]+" is not a valid name`, isRefused(t, p.A, "invite", "host", name))
		}
		require.Contains(t, isRefused(t, p.A, "invite", "host", "db"), "the pool has a VM named db")
		succeeds(t, p.A, "invite", "host", "Zürich-2.example.org")

		require.NoError(t, p.A.Host.Start("b"))
		config := p.A.WriteConfig("b", "name = 'b'; memory = 1")
		require.Contains(t, isRefused(t, p.A, "protect", "b", "restart", "--from", config), "The pool has a member named b")
	})
}

func TestEventsPrintNoControlCharacters(t *testing.T) {
	var out strings.Builder
	now := time.Date(2026, 12, 18, 9, 0, 0, 0, time.UTC)
	a := asking{Terminal: Terminal{Out: &out, Now: func() time.Time { return now }}.escaping()}
	a.tell([]*v1.Event{{Time: timestamppb.New(now), Text: "c\n09:00:01 \x1b[2K\r\u009bä joined."}}, now.Format(time.DateOnly))
	require.Equal(t, `09:00:00    c 09:00:01 \u001b[2K\u000d\u009bä joined.`+"\n", out.String())
}
