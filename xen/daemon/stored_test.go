package daemon_test

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/daemon"
	"holdfast/xen/member"
	"holdfast/xen/testbed/launch"
	"holdfast/xen/testbed/memory"
)

// What a member stored with an earlier release opens whole. Each folder below testdata/stored is the state of host b of
// a pool that protects db at level ft and mail at level ha.
func TestStoredByEarlierReleases(t *testing.T) {
	releases, err := os.ReadDir("testdata/stored")
	require.NoError(t, err)
	require.NotEmpty(t, releases)
	for _, release := range releases {
		t.Run(release.Name(), func(t *testing.T) {
			folder := t.TempDir()
			require.NoError(t, os.CopyFS(folder, os.DirFS(filepath.Join("testdata/stored", release.Name()))))
			identity, err := member.ReadIdentity(folder)
			require.NoError(t, err)
			require.Equal(t, "plant", identity.Pool)
			cfg := daemon.NewConfig(identity, [model.NumLinks]string{model.LinkManagement: "127.0.0.1:0"})
			cfg.State, cfg.Log, cfg.Hypervisor = folder, slog.New(slog.DiscardHandler), new(memory.Network).NewHost()
			process := launch.New(t.Context())
			ctx := process.Context()
			enough := errors.New("enough seen")
			cfg.Started = func(d *daemon.Daemon) {
				go func() {
					defer process.Cancel(enough)
					s, err := d.Operators().Status(ctx)
					if err != nil {
						t.Error(err)
						return
					}
					told, err := d.Operators().Events(ctx, &v1.EventsRequest{All: true})
					if err != nil || len(told.Events) == 0 {
						t.Errorf("%v: what happened then is not told any more", err)
					}
					levels, members := map[string]string{}, []string{}
					for _, v := range s.Vms {
						levels[v.Name] = v.Level + " on " + v.RunsOn
					}
					for _, m := range s.Members {
						members = append(members, m.Name+" "+m.Role)
					}
					assert.Equal(t, map[string]string{"db": "ft on a", "mail": "ha on a"}, levels)
					assert.Equal(t, []string{"a host", "b host", "w witness"}, members)
				}()
			}
			process.Start(cfg)
			require.ErrorIs(t, process.Wait(), enough)
		})
	}
}
