// Package bundle has what the daemon and the command line share of a support bundle: files of bounded size, those that can be read
// from a machine without its daemon, and the archive.
//
// It has no state. It never reads a member's identity, the pool's log or any other file with secrets, and removes from logs what
// looks like one.
package bundle

import (
	"bytes"
	"context"
	"time"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/base/redact"
)

const (
	// MaxFileBytes bounds one file. Of a larger one the end is kept, which in a log is the newest part.
	MaxFileBytes = 2 << 20
	// MaxMemberBytes bounds the files of one member.
	MaxMemberBytes = 12 << 20
	// Timeout is how long a member's sources may take.
	Timeout = 20 * time.Second
)

// Source is a file that is yet to be read.
type Source struct {
	Name, Description string
	// Read may return content and an error.
	Read func(context.Context) ([]byte, error)
}

// Collect reads all sources at the same time. A bundle is needed most when something hangs, so it does not wait for a source beyond
// Timeout, or the end of ctx. If the files are too large together, the last ones are left empty.
func Collect(ctx context.Context, sources []Source) []*v1.SupportFile {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	results := make([]chan *v1.SupportFile, len(sources))
	for i, s := range sources {
		results[i] = make(chan *v1.SupportFile, 1)
		go func() { results[i] <- s.file(s.Read(ctx)) }()
	}
	files, room := make([]*v1.SupportFile, len(sources)), MaxMemberBytes
	for i, s := range sources {
		f := await(ctx, results[i])
		switch {
		case f == nil:
			f = &v1.SupportFile{Name: s.Name, Description: s.Description, Error: "it could not be read in time"}
		case len(f.Content) > room:
			f.Content, f.Truncated, f.Error = nil, false, "the member's files are too large"
		}
		files[i], room = f, room-len(f.Content)
	}
	return files
}

// await returns nil if ctx ends first. It prefers a result that is there already.
func await(ctx context.Context, result <-chan *v1.SupportFile) *v1.SupportFile {
	select {
	case f := <-result:
		return f
	case <-ctx.Done():
	}
	select {
	case f := <-result:
		return f
	default:
		return nil
	}
}

func (s Source) file(content []byte, err error) *v1.SupportFile {
	f := &v1.SupportFile{Name: s.Name, Description: s.Description, Content: content}
	if len(content) > MaxFileBytes {
		// The first line is dropped whole: a secret in it may have lost the key by which it is recognized.
		_, f.Content, _ = bytes.Cut(content[len(content)-MaxFileBytes:], []byte("\n"))
		f.Truncated = true
	}
	if f.Content = redact.Secrets(f.Content); err != nil {
		f.Error = string(bytes.ToValidUTF8(redact.Secrets([]byte(err.Error())), []byte("?")))
	}
	return f
}
