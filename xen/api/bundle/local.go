package bundle

import (
	"context"
	"path/filepath"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/base/version"
)

// CollectLocal returns what can be read on this machine without its daemon.
func CollectLocal(ctx context.Context, configFile, stateFolder string) []*v1.SupportFile {
	return Collect(ctx, append([]Source{
		Versions("holdfast", version.Number()),
		ConfigFile(configFile),
		{Name: "events.jsonl", Description: "the events that the daemon has stored", Read: func(context.Context) ([]byte, error) {
			return ReadEnd(filepath.Join(stateFolder, "events"))
		}},
	}, Commands()...))
}
