package image

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"holdfast/xen/lab/agent"
)

// ErrXen is returned for a version of Xen that stock hosts cannot have.
var ErrXen = errors.New("no such version of Xen")

// rootFile is the root file system of a stock image.
const rootFile = "root.img"

// Root returns the path of the root file system of stock machines. Only an image from BuildStock has one.
func (i *Image) Root() string { return filepath.Join(i.Dir, rootFile) }

// BuildStock returns what stock hosts and witnesses boot: Debian with one of XenVersions, on a root file system of
// size bytes. Kernel, Dom0 and Witness are Debian's own kernel, uncompressed, and initramfs.
// It makes what the cache lacks.
func BuildStock(ctx context.Context, o Options, xen string, size int64) (*Image, error) {
	if xenSuites[xen] == "" {
		return nil, fmt.Errorf("%w: %q; there are %q", ErrXen, xen, XenVersions())
	}
	program, err := os.ReadFile(o.Program)
	if err != nil {
		return nil, fmt.Errorf("%w: the program that runs inside: %v; \"make build\" makes it", ErrTool, err)
	}
	key, dir, err := o.buildSystem(ctx, stockHost(xen), size, func(t *rootTree, made string) error {
		im := &Image{Dir: made}
		return errors.Join(
			unpackXen(t.path("boot/xen-"+xen+"-amd64.gz"), im.Xen()),
			unpackKernel(ctx, t.path("vmlinuz"), im.Kernel()),
			copyFile(t.path("initrd.img"), im.Dom0()),
			os.Link(im.Dom0(), im.Witness()),
			t.root.WriteFile(strings.TrimPrefix(agent.Program, "/"), program, 0o755),
			t.writeExt4(ctx, im.Root(), agent.StateDisk, 0, size))
	})
	if err != nil {
		return nil, err
	}
	return &Image{Key: key, Dir: dir}, nil
}

// guestStart is where the one partition of a stock guest's disk begins, in bytes.
const guestStart = 1 << 20

// BuildStockGuest returns the whole disk of a stock guest, which Xen's GRUB boots. In a lab with stock hosts it takes
// the place of the service redis. It makes what the cache lacks.
func BuildStockGuest(ctx context.Context, o Options) (*Service, error) {
	key, dir, err := o.buildSystem(ctx, stockGuest(), ServiceSize, func(t *rootTree, made string) error {
		disk := filepath.Join(made, rootFile)
		if err := os.WriteFile(disk, PartitionTable(1, guestStart, ServiceSize-guestStart), 0o644); err != nil {
			return err
		}
		return t.writeExt4(ctx, disk, guestLabel, guestStart, ServiceSize)
	})
	if err != nil {
		return nil, err
	}
	return &Service{Name: "redis", Key: key, Path: filepath.Join(dir, rootFile)}, nil
}

// PartitionTable returns a master boot record with n adjacent partitions of one size, at most four. Start and size are in bytes.
func PartitionTable(n int, start, size int64) []byte {
	const table, entry, linux = 446, 16, 0x83
	mbr := make([]byte, bootSector)
	for i := range n {
		e := mbr[table+i*entry:]
		e[4] = linux
		binary.LittleEndian.PutUint32(e[8:], uint32((start+int64(i)*size)/bootSector))
		binary.LittleEndian.PutUint32(e[12:], uint32(size/bootSector))
	}
	mbr[510], mbr[511] = 0x55, 0xaa
	return mbr
}

// keepStockImages is the number of stock images that are kept, unless more were used lately: the guest, and a host for each version of Xen.
const keepStockImages = 3

// buildSystem returns the folder in the cache with the image of a system, and its key. If there is none, write makes
// its files from the system's tree.
func (o *Options) buildSystem(ctx context.Context, s system, size int64, write func(t *rootTree, made string) error) (key, dir string, err error) {
	held, err := o.take(ctx)
	if err != nil {
		return "", "", err
	}
	defer held.Release()
	archive, err := o.bootstrap(ctx, s)
	if err != nil {
		return "", "", err
	}
	info, err := os.Stat(archive)
	if err != nil {
		return "", "", err
	}
	key = digest(stockFormat, s, size, info.Size(), info.ModTime().Unix())
	dir = filepath.Join(o.Cache, "images", key)
	if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) {
		Touch(dir)
		return key, dir, err
	}
	if err := EnoughSpace(o.Cache, "a build", buildSpace); err != nil {
		return "", "", err
	}
	work := filepath.Join(filepath.Dir(dir), "building-"+key)
	defer os.RemoveAll(work)
	made := filepath.Join(work, "made")
	if err := os.MkdirAll(made, 0o755); err != nil {
		return "", "", err
	}
	o.Say("writing the disk of the stock %s", s.Name)
	t, err := unpackTree(ctx, archive, work)
	if err != nil {
		return "", "", err
	}
	defer t.root.Close()
	if err = t.configure(s); err == nil {
		err = write(t, made)
	}
	if err == nil {
		err = os.Rename(made, dir)
	}
	if err != nil {
		return "", "", fmt.Errorf("disk of the stock %s: %w", s.Name, err)
	}
	return key, dir, Prune(filepath.Dir(dir), keepStockImages)
}
