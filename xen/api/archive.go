package api

import (
	"io"

	"holdfast/xen/disk/archive"
)

// The format of backups, for clients. xen/FORMATS.md specifies it.
type (
	// Manifest describes a backup.
	Manifest = archive.Manifest
	// ArchiveReader reads and verifies a backup.
	ArchiveReader = archive.Reader
)

// NewArchiveReader reads the manifest of a backup.
func NewArchiveReader(from io.Reader) (*ArchiveReader, error) { return archive.NewReader(from) }
