package bundle

import (
	"archive/tar"
	"cmp"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"net/url"
	"path/filepath"
	"strings"
	"time"

	v1 "holdfast/xen/api/holdfast/v1"
)

// mark is the comment in the gzip header by which a bundle is recognized.
const mark = "Holdfast support bundle"

const introduction = `Holdfast support bundle, written at %s

It has no passwords, keys, tokens or URLs of webhooks, and nothing from guests'
disks or memory. It does have names and addresses: of machines, VMs, users and
the recipients of mail. Read it before you pass it on.

A file over %d MiB is truncated, and only its end is here.
`

// Folder returns the name of a member's folder in a bundle.
func Folder(member string) string { return "member-" + url.PathEscape(member) }

// Write writes a .tar.gz with files and a README that lists them, all in one folder.
func Write(w io.Writer, now time.Time, files []*v1.SupportFile) error {
	compressed := gzip.NewWriter(w)
	compressed.Comment = mark
	archive := tar.NewWriter(compressed)
	folder := "holdfast-support-" + now.UTC().Format("20060102-150405") + "/"
	for _, f := range append([]*v1.SupportFile{{Name: "README", Content: readme(now, files)}}, files...) {
		if !present(f) {
			continue
		}
		if !filepath.IsLocal(f.Name) {
			return fmt.Errorf("%q is not valid as the name of a file in a bundle", f.Name)
		}
		if err := archive.WriteHeader(&tar.Header{Name: folder + f.Name, Mode: 0o600, Size: int64(len(f.Content)), ModTime: now.Truncate(time.Second)}); err != nil {
			return err
		}
		if _, err := archive.Write(f.Content); err != nil {
			return err
		}
	}
	return errors.Join(archive.Close(), compressed.Close())
}

func present(f *v1.SupportFile) bool { return f.Error == "" || len(f.Content) > 0 }

func readme(now time.Time, files []*v1.SupportFile) []byte {
	var contents, missing strings.Builder
	for _, f := range files {
		if note := ""; present(f) {
			if f.Truncated {
				note = " (truncated)"
			}
			fmt.Fprintf(&contents, "  %-32s %s%s\n", f.Name, f.Description, note)
		}
		if f.Error != "" {
			fmt.Fprintf(&missing, "  %-32s %s\n", f.Name, f.Error)
		}
	}
	return fmt.Appendf(nil, introduction+"\nContents:\n%s\nNot collected, or incomplete:\n%s",
		now.Format(time.RFC3339), MaxFileBytes>>20, contents.String(), cmp.Or(missing.String(), "  nothing\n"))
}

// Is reports whether a stream begins like a bundle.
func Is(r io.Reader) bool {
	compressed, err := gzip.NewReader(r)
	return err == nil && compressed.Comment == mark
}
