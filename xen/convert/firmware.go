package convert

import (
	"context"
	"encoding/binary"
	"io"
	"slices"
)

// The types of GPT partitions, as they are stored (UEFI specification, 5.3.3).
const (
	efiSystemPartition = "\x28\x73\x2a\xc1\x1f\xf8\xd2\x11\xba\x4b\x00\xa0\xc9\x3e\xc9\x3b"
	biosBootPartition  = "Hah!IdontNeedEFI" // which GRUB has chosen
)

// gptBytes covers the usual partition table: two sectors, and 128 entries.
const gptBytes = 2*sector + 128*128

// needsUEFI reports whether a disk that begins like this has an EFI system partition, and nothing for a BIOS to boot.
func needsUEFI(start []byte) bool {
	const entryBytes, attributesAt, legacyBootable = 128, 48, 1 << 2
	if len(start) < gptBytes || string(start[sector:][:8]) != "EFI PART" {
		return false
	}
	hasSystemPartition := false
	for entry := range slices.Chunk(start[2*sector:gptBytes], entryBytes) {
		kind := string(entry[:16])
		if kind == biosBootPartition || binary.LittleEndian.Uint64(entry[attributesAt:])&legacyBootable != 0 {
			return false
		}
		hasSystemPartition = hasSystemPartition || kind == efiSystemPartition
	}
	return hasSystemPartition
}

// readStart returns the first bytes of the image's disk.
func (im *image) readStart(ctx context.Context, size int64) ([]byte, error) {
	out, err := namelessFile()
	if err != nil {
		return nil, err
	}
	defer out.Close()
	start := *im
	start.limit = min(size, im.diskBytes)
	if err := out.Truncate(start.limit); err != nil {
		return nil, err
	}
	if err := start.convert(ctx, out, func(float64) {}); err != nil {
		return nil, err
	}
	return io.ReadAll(out)
}
