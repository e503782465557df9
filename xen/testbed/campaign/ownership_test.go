package campaign_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/testbed/campaign"
)

const stoppedOnFiles = `pool a b c w:witness
	define db a vol1
	a$ protect db ha --from db.cfg --boot --second b
	a$ migrate db
	wait 2s
	a$ move-copy db --from a --to c
	wait 3s
	define web a vol1
	a$ protect web none --from web.cfg --boot
	define mail a vol2
	a$ protect mail ha --from mail.cfg --boot --second b
	a$ migrate mail
	wait 2s
	a$ move-copy mail --from a --to c
	fill a vol3
	wait 3s
	a$ stop db
	a$ stop mail
	`

// Each case replaces one command of holdfast with one that misbehaves, which the checks have to find.
func TestMisbehavingCommandsAreFound(t *testing.T) {
	say := func(path string) func(io.Writer, string) {
		return func(output io.Writer, host string) { fmt.Fprintln(output, "Not deleted:", filepath.Join(host, path)) }
	}
	for name, test := range map[string]struct {
		command string
		instead []string // is run in its place
		then    func(output io.Writer, host string)
		want    string
	}{
		"another VM's disk is a leftover": {command: "delete db --confirm db", then: say("images/vol1"), want: "which is the disk of web"},
		"a leftover does not exist":       {command: "delete db --confirm db", then: say("copies/none"), want: "which does not exist"},
		"delete keeps a copy":             {command: "delete db --confirm db", instead: []string{"forget", "db", "--confirm", "db"}, want: "does not say so"},
		"forget does not warn":            {command: "forget mail --confirm mail", want: "nor any place that forget names"},
		"a VM vanishes":                   {command: "status", instead: []string{"forget", "db", "--confirm", "db"}, want: "nobody has removed db"},
		"a foreign byte is lost": {command: "status", want: "vol3 was overwritten", then: func(_ io.Writer, host string) {
			_ = os.Truncate(filepath.Join(host, "images/vol3"), 256<<10-1) // the test fails if this does
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			misbehave := func(ctx context.Context, on campaign.Shell, args []string) int {
				if !strings.HasPrefix(strings.Join(args, " "), test.command) {
					return holdfast(ctx, on, args)
				}
				socket := args[len(args)-1]
				if test.instead != nil {
					args = append(test.instead, "--socket", socket)
				}
				if test.then != nil {
					defer test.then(on.Output, filepath.Dir(socket))
				}
				on.Output = io.Discard
				return holdfast(ctx, on, args)
			}
			p, err := campaign.Parse(name, stoppedOnFiles+"a$ "+test.command)
			require.NoError(t, err)
			var trace bytes.Buffer
			result, err := campaign.Run(t, p, misbehave, &trace)
			require.NoError(t, err)
			require.Contains(t, result.Text, test.want, "%s", &trace)
		})
	}
}
