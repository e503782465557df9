package disk

import (
	"errors"
	"fmt"

	"holdfast/engine/model"
)

// part is some bytes of an extent.
type part struct {
	sector uint64
	size   int
}

// locate returns where the parts of an extent are, and their size in all. The last one may end with the disk.
func (c *Copy) locate(x uint32, parts model.Parts) (list []part, total int, err error) {
	start, size := c.extent(x)
	for first, count := range parts.All {
		if first*Sector >= uint64(size) || first+uint64(count) > uint64(c.head.ExtentSectors) {
			return nil, 0, fmt.Errorf("extent %d has no %d sectors from %d on", x, count, first)
		}
		p := part{start + first, min(int(count)*Sector, size-int(first)*Sector)}
		list, total = append(list, p), total+p.size
	}
	return list, total, nil
}

// ReadParts returns some parts of an extent, one after the other. Unlike ReadExtent it fails if any has a bad block.
func (c *Copy) ReadParts(x uint32, parts model.Parts) ([]byte, error) {
	list, total, err := c.locate(x, parts)
	data := make([]byte, total)
	for i, rest := 0, data; i < len(list) && err == nil; i++ {
		err, rest = c.get(list[i].sector, rest[:list[i].size], true), rest[list[i].size:]
	}
	return data, err
}

// WriteParts is WriteExtent for the result of ReadParts.
func (c *Copy) WriteParts(x uint32, parts model.Parts, data []byte) error {
	list, total, err := c.locate(x, parts)
	if err != nil {
		return err
	}
	if total == 0 || total != len(data) {
		return fmt.Errorf("the parts of extent %d came with %d bytes of %d", x, len(data), total)
	}
	since := c.flusher.mark()
	changed, err := c.beginResyncWrite(x)
	for i := 0; i < len(list) && err == nil; i++ {
		err, data = c.writeOrDiscard(list[i].sector, data[:list[i].size], false), data[list[i].size:]
	}
	if start, size := c.extent(x); err == nil {
		err = c.syncRange(since, int64(start)*Sector, int64(size))
	}
	return errors.Join(err, changed())
}
