package volume

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"holdfast/engine/mirror"
	"holdfast/engine/model"
	"holdfast/xen/disk"
	"holdfast/xen/disk/device"
	"holdfast/xen/disk/intentlog"
	"holdfast/xen/disk/sums"
)

// BenchmarkFirstCopy copies a sparse disk with 128 MiB of data, one extent at a time and without a network. The data is in sparse files,
// and the checksums are in memory.
func BenchmarkFirstCopy(b *testing.B) {
	for _, row := range []struct {
		name string
		size int64
	}{{"4GiB", 4 << 30}, {"256GiB", 256 << 30}, {"4TiB", 4 << 40}} {
		b.Run(row.name, func(b *testing.B) {
			for b.Loop() {
				b.StopTimer()
				source, target := sparseCopy(b, row.size), sparseCopy(b, row.size)
				for at := int64(0); at < row.size; at += row.size / 16 {
					require.NoError(b, source.Write(uint64(at/disk.Sector), bytes.Repeat([]byte{7}, 8<<20), true))
				}
				b.StartTimer()
				b.ReportMetric(float64(firstCopy(b, source, target)>>20), "MiB-sent")
				require.Equal(b, block(7), readBlock(b, target, uint64(row.size/2/sums.Block)))
			}
		})
	}
}

// firstCopy runs both ends of the mirror until the target has joined, and returns the bytes that a link would have carried.
func firstCopy(b *testing.B, source, target *disk.Copy) (sent int) {
	head := source.Head()
	cfg := mirror.Config{
		Extents: int(head.Extents), ExtentSectors: head.ExtentSectors, ActiveExtents: 1024, CopyDepth: 1, IOTimeout: time.Minute, Resend: time.Second,
	}
	primary := mirror.NewPrimary(1, cfg, 1, 2, 1, model.Nodes(1), source.IntentLog().State().Marked, 1<<40)
	replica := mirror.NewReplica(1, cfg, target.IntentLog().State().Marked, 2<<40)
	permit, _ := mirror.Gate(&model.Proof{Confirmed: true})
	var out, batch model.Effects
	var data sums.Data
	for primary.Open(0, 1, 0, &out); len(out.List) > 0; {
		batch.List, out.List = out.List, batch.List[:0]
		for i := range batch.List {
			var err error
			switch e, m := &batch.List[i], &batch.List[i].Message; {
			case e.Kind == model.EffectIntent:
				primary.IntentDone(0, e.ID, false, &out)
			case e.Kind == model.EffectExtentRead:
				data, err = readUnlessZeros(source, e.Count, func() (sums.Data, error) {
					extent, err := source.ReadExtent(e.Count)
					return sums.Data{Bytes: extent}, err
				})
				primary.DiskDone(0, e.ID, false, &out)
			case e.Kind == model.EffectExtentWrite:
				err, sent = overwriteExtent(permit, target, e.Count, data, false), sent+len(data.Bytes)
				replica.DiskDone(e.ID, false, &out)
			case e.Kind != model.EffectSend:
			case m.Kind == model.MsgResync:
				replica.Open(1, m.Session, &out)
			case m.Kind == model.MsgIntent:
				primary.Intent(0, m, &out)
			case m.Kind == model.MsgCopy:
				replica.Copy(m, &out)
			case m.Kind == model.MsgCopied:
				primary.Copied(0, m, &out)
			}
			if err != nil {
				b.Fatal(err)
			}
		}
	}
	require.Equal(b, mirror.Joined, primary.Remote())
	require.NoError(b, target.Flush())
	return sent
}

func sparseCopy(b *testing.B, size int64) *disk.Copy {
	folder, extent := b.TempDir(), ExtentSize(size)
	image := filepath.Join(folder, "image")
	require.NoError(b, os.WriteFile(image, nil, 0o600))
	require.NoError(b, os.Truncate(image, size))
	c, err := disk.Open(
		disk.Place{Folder: filepath.Join(folder, "db"), Disks: []disk.Disk{{Path: image, Size: size}}, Devices: sumsInMemory{device.System}},
		intentlog.Head{Name: "db", Size: size, Extents: uint32(size / extent), ExtentSectors: uint32(extent / disk.Sector)},
	)
	require.NoError(b, err)
	b.Cleanup(func() { _ = c.Abandon() })
	return c
}

type sumsInMemory struct{ device.Opener }

func (o sumsInMemory) Create(path string, size int64) (device.Device, error) {
	if filepath.Base(path) == "sums" {
		return &sharedPages{pages: make([]uint16, size/pageSize), contents: []string{string(make([]byte, pageSize))}}, nil
	}
	return o.Opener.Create(path, size)
}

const pageSize = 4096

// sharedPages is a device for whole pages, of which few differ. It keeps each content once.
type sharedPages struct {
	pages    []uint16 // indexes of contents
	contents []string
}

func (d *sharedPages) ReadAt(b []byte, at int64) (int, error) {
	return copy(b, d.contents[d.pages[at/pageSize]]), nil
}

func (d *sharedPages) WriteAt(b []byte, at int64) (int, error) {
	i := slices.IndexFunc(d.contents, func(content string) bool { return content == string(b) })
	if i < 0 {
		i, d.contents = len(d.contents), append(d.contents, string(b))
	}
	d.pages[at/pageSize] = uint16(i)
	return len(b), nil
}

func (d *sharedPages) Sync() error  { return nil }
func (d *sharedPages) Size() int64  { return int64(len(d.pages)) * pageSize }
func (d *sharedPages) Close() error { return nil }
