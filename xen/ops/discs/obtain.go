package discs

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"holdfast/xen/api"
	"holdfast/xen/base/units"
	"holdfast/xen/pool/cluster"
)

// Image is one whose upload is complete.
type Image struct {
	Name, SHA256 string
	// Path is that of this member's file; empty: it has none.
	Path string
}

// Find returns the image with a name.
func (l *Library) Find(name string) (Image, error) {
	switch i := l.catalogue.Load().find(name); {
	case i == nil:
		return Image{}, fmt.Errorf("the pool has no ISO image %s", name)
	case i.uploading():
		return Image{}, fmt.Errorf("the upload of %s is not complete", name)
	case l.store.copies == "":
		return Image{Name: i.Name, SHA256: i.SHA256}, nil
	default:
		found := Image{Name: i.Name, SHA256: i.SHA256}
		if _, verified := l.store.progress(*i); verified {
			found.Path = l.store.file(*i)
		}
		return found, nil
	}
}

// Obtain returns the path of the image with a name and a hash. A member that keeps no images fetches it to spare, which the caller
// removes.
func (l *Library) Obtain(ctx context.Context, name, hash, spare string) (string, error) {
	found, err := l.Find(name)
	i := l.catalogue.Load().find(name)
	switch {
	case err != nil:
		return "", err
	case i == nil || found.SHA256 != hash:
		return "", fmt.Errorf("%s has been replaced by another image", name)
	case found.Path != "":
		return found.Path, nil
	case l.store.copies != "":
		return "", fmt.Errorf("%s has not been copied to this host yet", name)
	}
	if _, sum, _ := checksums(ctx, spare); sum == hash {
		return spare, nil
	}
	hosts, err := l.survey(ctx, methodReport, []image{*i})
	if err != nil {
		return "", err
	}
	err = errors.New("no reachable host has " + name)
	for _, source := range slices.DeleteFunc(hosts, func(h hostReport) bool { return !h.copies[i.ID].Verified }) {
		if err = l.download(ctx, *i, source, spare); err == nil {
			return spare, nil
		}
		_ = os.Remove(spare) // it may have filled the system disk
	}
	return "", err
}

// spareReserve stays free beside a downloaded image, for the pool's log.
const spareReserve = 512 << 20

func (l *Library) download(ctx context.Context, i image, source hostReport, path string) error {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	defer file.Close()
	if err := checkFree(file, i.Bytes+spareReserve); err != nil {
		return err
	}
	conn, err := cluster.OpenStream(ctx, l.cfg.Cluster, source.id, streamRead, &extent{ID: i.ID})
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	buffer := make([]byte, api.DiscChunkBytes)
	for rest := i.Bytes; rest > 0; rest -= api.DiscChunkBytes {
		chunk := buffer[:min(rest, api.DiscChunkBytes)]
		if err := l.cfg.Cluster.InWindow(ctx, source.id, pieceBytes, func() error { return readPieces(conn, chunk) }); err != nil {
			return fmt.Errorf("the copy from %s was interrupted: %w", source.name, err)
		}
		if err := writeThrough(file, chunk); err != nil {
			return err
		}
	}
	_, sum, err := checksums(ctx, path)
	if err == nil && sum != i.SHA256 {
		err = fmt.Errorf("%s is damaged on %s", i.Name, source.name)
	}
	return err
}

// writeThrough leaves no dirty pages behind which a write of the pool's log would wait.
func writeThrough(file *os.File, data []byte) error {
	if _, err := file.Write(data); err != nil {
		return err
	}
	return file.Sync()
}

func checkFree(file *os.File, needed int64) error {
	var room unix.Statfs_t
	if err := unix.Fstatfs(int(file.Fd()), &room); err != nil {
		return err
	}
	if free := room.Bavail * uint64(room.Bsize); free < uint64(needed) {
		return fmt.Errorf("the system disk has %s free, and needs %s", units.Size(free), units.Size(uint64(needed)))
	}
	return nil
}
