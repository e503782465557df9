package campaign_test

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/xen/testbed/campaign"
)

// In these plans, the command "tamper PATTERN" changes files behind the back of the daemons, which the checks have to find.
func TestTamperingWithSnapshotsIsFound(t *testing.T) {
	const (
		pool   = "pool a:reflinks b c\ndefine db a vol1\na$ protect db ha --from db.cfg --boot --second b\nwait 1s\n"
		take   = "a$ snapshot take db one\n"
		revert = take + "busy db 600ms\nwait 1s\na$ snapshot revert db one --confirm db\n"
	)
	flipBit := func(path string) error {
		data, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		data[len(data)-1] ^= 1
		_ = os.Chmod(path, 0o600) // or the write fails
		return os.WriteFile(path, data, 0o600)
	}
	// undoRevert puts the writes from before the revert into the first slot of a copy, which no guest overwrites.
	undoRevert := func(path string) error {
		manifests, _ := filepath.Glob(filepath.Join(path, "../../../../a/copies/.snapshots/*/manifest.json"))
		data, err := os.ReadFile(path)
		for _, manifest := range manifests {
			if text, _ := os.ReadFile(manifest); err == nil && bytes.Contains(text, []byte("before-")) {
				kept, _ := os.ReadFile(filepath.Join(manifest, "../xvda.raw"))
				for slot := range 8 {
					copy(data[4096+512*slot:], kept[slot<<15:][:512])
				}
			}
		}
		return os.WriteFile(path, data, 0o600)
	}
	for want, c := range map[string]struct {
		steps  string
		tamper func(path string) error
	}{
		"differs on b":           {steps: "canary-ignore-flushes b\n" + take},
		"has changed on b":       {take + "a$ tamper b/copies/.snapshots/*/xvda.raw", flipBit},
		"has changed on a":       {take + "a$ tamper a/copies/.snapshots/*/xvda.sums", flipBit},
		"has lost a file":        {take + "a$ tamper a/copies/.snapshots/*/xvda.raw", os.Remove},
		"no host has":            {take + "a$ tamper ?/copies/.snapshots/*", os.RemoveAll},
		"was deleted":            {"a$ backup db --to nas\na$ tamper nas/db*", os.Remove},
		"b counts as in sync":    {revert + "wait 2s\na$ tamper b/copies/db/data", undoRevert},
		"the recovery copy on c": {"a$ recovery add db --on c\n" + revert + "wait 5s\na$ tamper c/copies/db/data", undoRevert},
	} {
		t.Run(want, func(t *testing.T) {
			t.Parallel()
			program := func(ctx context.Context, on campaign.Shell, args []string) int {
				if args[0] != "tamper" {
					return holdfast(ctx, on, args)
				}
				socket := args[len(args)-1]
				paths, _ := filepath.Glob(filepath.Join(socket, "../..", args[1]))
				for _, path := range paths {
					assert.NoError(t, c.tamper(path))
				}
				return 0
			}
			p, err := campaign.Parse(want, pool+c.steps)
			require.NoError(t, err)
			var trace bytes.Buffer
			result, err := campaign.Run(t, p, program, &trace)
			require.NoError(t, err)
			require.Contains(t, result.Text, want, "%s", &trace)
		})
	}
}
