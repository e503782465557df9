package storage

import "encoding/binary"

// These describe version 1.2 of struct mdp_superblock_1, in Linux's raid/md_p.h.
const (
	mdSuperblockAt    = 4096
	mdSuperblockBytes = 4096
	mdMagic           = 0xa92b4efc

	mdFeaturesAt        = 8
	mdLevelAt           = 72
	mdLayoutAt          = 76
	mdDisksAt           = 92
	mdReshapePositionAt = 104
	mdNewOffsetAt       = 124
	mdDataOffsetAt      = 128
	mdNumberAt          = 160
	mdRolesAt           = 256

	mdReshaping = 4     // a feature
	mdNear2     = 0x102 // the layout of RAID 10 in which neighbouring members have the same chunk
)

// superblock says how an array's contents can be read from one member. Assembling the array to read it would write to it.
type superblock struct {
	dataOffset int64
	hasStart   bool // the array's first chunk is at dataOffset
	striped    bool // some later chunks are only on other members
}

// readSuperblock finds that of a member of a RAID 1 array, or of a RAID 10 array with the layout that Holdfast makes.
func readSuperblock(path string) (s superblock, found bool) {
	block, err := readAt(path, mdSuperblockAt, mdSuperblockBytes)
	if err != nil {
		return s, false
	}
	order := binary.LittleEndian
	field := func(at int) uint32 { return order.Uint32(block[at:]) }
	mirror := field(mdLevelAt) == 1
	near2 := field(mdLevelAt) == 10 && field(mdLayoutAt) == mdNear2
	if field(0) != mdMagic || !mirror && !near2 {
		return s, false
	}
	s = superblock{dataOffset: int64(order.Uint64(block[mdDataOffsetAt:])) * 512, hasStart: true}
	reshaping := field(mdFeaturesAt)&mdReshaping != 0
	if mirror || field(mdDisksAt) == 2 && !reshaping {
		return s, true
	}
	if reshaping && order.Uint64(block[mdReshapePositionAt:]) > 0 { // growth moves the first chunk first
		s.dataOffset += int64(int32(field(mdNewOffsetAt))) * 512
	}
	roleAt := mdRolesAt + 2*int64(field(mdNumberAt))
	s.striped, s.hasStart = true, roleAt < mdSuperblockBytes && order.Uint16(block[roleAt:]) < 2
	return s, true
}
