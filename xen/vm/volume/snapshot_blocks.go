package volume

import (
	"context"
	"io"
	"path/filepath"
	"slices"

	"holdfast/engine/model"
	"holdfast/xen/disk"
	"holdfast/xen/disk/archive"
	"holdfast/xen/disk/layout"
	"holdfast/xen/disk/snapstore"
	"holdfast/xen/disk/sums"
)

// A VM's copies and snapshots have most of their blocks in common, so each can repair the others. They show different instants, and so
// a block is taken only if disk.BadBlock.Matches identifies it. Nothing in this file is for the loop.

// SupplyBlocks is ReadBlocks, but looks in this host's snapshots and former copies for the blocks that its copy lacks.
func (v *Volume) SupplyBlocks(ctx context.Context, q *BlockRequest) (*BlockReply, error) {
	if q.Former != model.NoNode {
		return &BlockReply{}, v.judgeWithOldCopy(ctx, q.Former, q.Marked)
	}
	if q.Doubts != nil {
		return v.answerDoubts(ctx, q)
	}
	reply, err := v.ReadBlocks(ctx, q)
	if err != nil {
		reply = &BlockReply{Data: map[int64][]byte{}}
	}
	var g geometry
	if len(reply.Data) == len(q.Blocks) || len(q.Blocks) > blocksPerRequest || v.node.Do(func() { g = v.geometry }) != nil {
		return reply, err
	}
	search := func(read diskReader) {
		err = nil // a host without a copy is still worth asking
		for _, block := range q.Blocks {
			if reply.Data[block.Number] != nil {
				continue
			}
			if data := g.readBlock(block.Number, read); data != nil && block.Matches(data) {
				reply.Data[block.Number] = data
				reply.FromSnapshots = append(reply.FromSnapshots, block.Number)
			}
		}
	}
	for _, s := range v.store.snapshots.OpenAll(v.opener.owner) {
		defer s.Close() // it is only read
		search(g.snapshotReader(s))
	}
	for _, read := range v.formerCopyReaders(&g) {
		search(read)
	}
	return reply, err
}

// diskReader reads from an outdated version of the disk with an index. It leaves what lies beyond that disk's end as it is.
type diskReader func(index int, data []byte, offset int64) error

// readBlock returns what an outdated version of the disks has in the place of one of the copy's blocks, or nil.
func (g *geometry) readBlock(number int64, read diskReader) []byte {
	at := number * sums.Block
	for _, part := range g.parts {
		if at < part.At || at >= part.At+part.Size || part.Disk >= len(g.disks) {
			continue
		}
		data := make([]byte, min(sums.Block, layout.Size(g.parts)-at)) // a copy has zeros after the end of a disk
		if read(part.Disk, data, part.From+at-part.At) == nil {
			return data
		}
	}
	return nil
}

func (g *geometry) snapshotReader(s *snapstore.Snapshot) diskReader {
	return func(index int, data []byte, offset int64) error {
		i := slices.IndexFunc(s.Disks, func(d archive.Disk) bool { return g.diskNamed(d.Name) == index })
		if i < 0 || offset >= s.Disks[i].Size {
			return io.EOF
		}
		return s.ReadUnverified(i, data[:min(int64(len(data)), s.Disks[i].Size-offset)], offset)
	}
}

// formerCopyReaders returns readers for the devices that a copy has left on this host, and for the files of those that were set aside. An
// old copy that makes room for a new one cannot wait until that has every block, so it goes on repairing them from there.
func (v *Volume) formerCopyReaders(g *geometry) (readers []diskReader) {
	add := func(pathOf func(guestDisk) string) {
		readers = append(readers, func(index int, data []byte, offset int64) error {
			d, err := v.opener.access.OpenReadOnly(pathOf(g.disks[index]), 0)
			if err != nil {
				return err
			}
			defer d.Close() // it is only read
			size := min(d.Size(), g.disks[index].Size)
			if offset >= size {
				return io.EOF
			}
			_, err = d.ReadAt(data[:min(int64(len(data)), size-offset)], offset)
			return err
		})
	}
	if slices.ContainsFunc(g.disks, func(d guestDisk) bool { return d.former != "" }) {
		add(func(d guestDisk) string { return d.former })
	}
	for _, aside := range v.store.claims.SetAside() {
		if aside.VM == g.head.Name && !aside.OnDevice {
			add(func(d guestDisk) string { return filepath.Join(aside.Folder, d.file) })
		}
	}
	return readers
}

// diskNamed returns the index of the disk that has a name in snapshots, or -1.
func (g *geometry) diskNamed(name string) int {
	return slices.IndexFunc(g.disks, func(d guestDisk) bool { return d.vdev == name || d.vdev == "" })
}

// BlockFinder returns a function that searches the VM's copies and snapshots on some hosts. It belongs to one goroutine.
func (v *Volume) BlockFinder(ctx context.Context, hosts model.NodeSet) snapstore.BlockFinder {
	return func(name string, offset int64, sum, digest sums.Sum) []byte {
		var at, size int64
		if v.node.Do(func() { at, size = layout.Place(v.parts, v.diskNamed(name), offset) }) != nil || size == 0 {
			return nil
		}
		block := disk.NewBadBlock(at/sums.Block, sum, digest)
		for host := range hosts.All() {
			reply, err := v.store.cfg.FetchBlocks(ctx, host, &BlockRequest{VM: v.env.ID, Blocks: []disk.BadBlock{block}})
			if err != nil {
				hosts = hosts.Without(host) // or every block would wait for it
			} else if data := reply.Data[block.Number]; data != nil && block.Matches(data) {
				return data
			}
		}
		return nil
	}
}
