package api

import (
	"context"
	"io"
	"path/filepath"
	"time"

	"holdfast/xen/api/bundle"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/base/version"
)

// WriteSupportBundle writes a .tar.gz with files, and a README that lists them and their errors.
func WriteSupportBundle(w io.Writer, now time.Time, files []*v1.SupportFile) error {
	return bundle.Write(w, now, files)
}

// IsSupportBundle reports whether a stream begins like one from WriteSupportBundle.
func IsSupportBundle(r io.Reader) bool { return bundle.Is(r) }

// SupportFolder returns the name of the folder in a bundle that has a member's files.
func SupportFolder(member string) string { return bundle.Folder(member) }

// SupportJournal is the name of the file with a daemon's log.
const SupportJournal = bundle.JournalFile

// LocalSupportFiles returns what can be read on this machine without its daemon.
func LocalSupportFiles(ctx context.Context, configFile, stateFolder string) []*v1.SupportFile {
	return bundle.Collect(ctx, append([]bundle.Source{
		bundle.Versions("holdfast", version.Number()),
		bundle.ConfigFile(configFile),
		{Name: "events.jsonl", Description: "the events that the daemon has stored", Read: func(context.Context) ([]byte, error) {
			return bundle.ReadEnd(filepath.Join(stateFolder, "events"))
		}},
	}, bundle.Commands()...))
}
