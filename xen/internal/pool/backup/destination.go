package backup

import (
	"context"
	"io"
	"time"

	"holdfast/xen/internal/pool/policyfile"
	"holdfast/xen/member"
)

// series is the backups of one VM.
type series struct {
	policyfile.Schedule
	pool, vm string
	id       string // see Record.ID
}

// destination is a place for backups. Its methods block.
type destination interface {
	// begin starts to store a backup.
	begin(ctx context.Context, s series) (upload, error)
	// prune deletes the backups that are no longer kept, now that there is one of the instant newest.
	prune(ctx context.Context, s series, newest time.Time) error
}

// upload is a backup on its way to a destination.
type upload interface {
	io.Writer
	// commit returns nil only if the whole backup is durable.
	commit(instant time.Time) error
	// close ends the upload. Unless commit has succeeded, it leaves nothing that passes for a backup.
	close()
}

func destinationOf(d member.Destination) destination {
	if d.Folder != "" {
		return folder(d.Folder)
	}
	return program{store: d.Command, forget: d.Prune}
}

// lazyUpload begins an upload only when there is data, so that a VM that is not ready costs the destination nothing.
type lazyUpload struct {
	begin func() (upload, error)
	upload
	bytes int64
	err   error // of the destination
}

func (l *lazyUpload) Write(b []byte) (n int, _ error) {
	if l.upload == nil && l.err == nil {
		l.upload, l.err = l.begin()
	}
	if l.err == nil {
		n, l.err = l.upload.Write(b)
	}
	l.bytes += int64(n)
	return n, l.err
}

func (l *lazyUpload) close() {
	if l.upload != nil {
		l.upload.close()
	}
}
