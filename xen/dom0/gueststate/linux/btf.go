package linux

import (
	"errors"
	"fmt"
)

// The format is in Documentation/bpf/btf.rst.
const (
	maxBTFBytes = 32 << 20 // A distribution's kernel has about 5 MiB.

	btfMagic       = 0xeb9f
	btfHeaderBytes = 24
	btfTypeBytes   = 12
	btfMemberBytes = 12
)

const (
	kindInt = iota + 1
	kindPointer
	kindArray
	kindStruct
	kindUnion
	kindEnum
	kindForward
	kindTypedef
	kindVolatile
	kindConst
	kindRestrict
	kindFunc
	kindFuncProto
	kindVar
	kindDataSection
	kindFloat
	kindDeclTag
	kindTypeTag
	kindEnum64
)

// trailers has the size of what follows the common part of a type: once, and for each of its items.
var trailers = [...]struct{ once, each int }{
	kindInt: {4, 0}, kindArray: {12, 0}, kindStruct: {0, btfMemberBytes}, kindUnion: {0, btfMemberBytes}, kindEnum: {0, 8},
	kindFuncProto: {0, 8}, kindVar: {4, 0}, kindDataSection: {0, 12}, kindDeclTag: {4, 0}, kindEnum64: {0, 12},
}

// btf is an index of the kernel's types. Each type is known to fit in types; the IDs and names in it are checked when used.
//
// The BTF of a module is split: its IDs and string offsets continue those of the kernel, its base.
type btf struct {
	base                 *btf
	firstID, firstString uint32
	types, strings       []byte
	starts               []uint32 // where the type with ID firstID+i begins in types
	named                []uint32 // the IDs of the structs, unions and typedefs that have a name
}

// A btfType is the bytes from the start of a type on.
type btfType []byte

func (t btfType) name() uint32    { return le.Uint32(t) }
func (t btfType) items() int      { return int(le.Uint32(t[4:]) & 0xffffff) }
func (t btfType) kind() int       { return int(t[7] & 0x7f) }
func (t btfType) flag() bool      { return t[7]&0x80 != 0 }
func (t btfType) size() uint64    { return uint64(le.Uint32(t[8:])) }
func (t btfType) target() uint32  { return le.Uint32(t[8:]) }
func (t btfType) composite() bool { return t.kind() == kindStruct || t.kind() == kindUnion }

// array returns the element type and length of an array.
func (t btfType) array() (element uint32, length uint64) {
	return le.Uint32(t[btfTypeBytes:]), uint64(le.Uint32(t[btfTypeBytes+8:]))
}

// member returns one member of a struct or union. If the flag is set, the top byte of the offset is the width of a bit field.
func (t btfType) member(i int) (name, id, offsetBits uint32) {
	m := t[btfTypeBytes+i*btfMemberBytes:]
	return le.Uint32(m), le.Uint32(m[4:]), le.Uint32(m[8:])
}

// partial reports whether an integer leaves bits unused. That is how a struct without the flag describes a bit field.
func (t btfType) partial() bool {
	return t.kind() == kindInt && (uint64(t[btfTypeBytes]) != 8*t.size() || t[btfTypeBytes+2] != 0)
}

func parseBTF(raw []byte, base *btf) (*btf, error) {
	if len(raw) < btfHeaderBytes || le.Uint16(raw) != btfMagic || raw[2] != 1 {
		return nil, errors.New("it has no header of version 1")
	}
	var sections [2][]byte
	for i := range sections {
		start := uint64(le.Uint32(raw[4:])) + uint64(le.Uint32(raw[8+8*i:]))
		end := start + uint64(le.Uint32(raw[12+8*i:]))
		if end > uint64(len(raw)) {
			return nil, errors.New("a section passes its end")
		}
		sections[i] = raw[start:end]
	}
	b := &btf{base: base, firstID: 1, types: sections[0], strings: sections[1]}
	if base != nil {
		b.firstID, b.firstString = base.firstID+uint32(len(base.starts)), uint32(len(base.strings))
	}
	b.starts = make([]uint32, 0, len(b.types)/btfTypeBytes)
	for at := 0; at < len(b.types); {
		t, id := btfType(b.types[at:]), b.firstID+uint32(len(b.starts))
		if len(t) < btfTypeBytes {
			return nil, fmt.Errorf("type %d is truncated", id)
		}
		if t.kind() == 0 || t.kind() >= len(trailers) {
			return nil, fmt.Errorf("type %d is of the unknown kind %d", id, t.kind())
		}
		size := btfTypeBytes + trailers[t.kind()].once + trailers[t.kind()].each*t.items()
		if len(t) < size {
			return nil, fmt.Errorf("type %d is truncated", id)
		}
		if t.name() != 0 && (t.composite() || t.kind() == kindTypedef) {
			b.named = append(b.named, id)
		}
		b.starts = append(b.starts, uint32(at))
		at += size
	}
	return b, nil
}

// byID returns a type, or nil for void and for an ID that does not exist.
func (b *btf) byID(id uint32) btfType {
	if id < b.firstID && b.base != nil {
		return b.base.byID(id)
	}
	if id < b.firstID || id-b.firstID >= uint32(len(b.starts)) {
		return nil
	}
	return b.types[b.starts[id-b.firstID]:]
}

// isName reports whether the string at an offset is name.
func (b *btf) isName(offset uint32, name string) bool {
	if offset < b.firstString {
		return b.base.isName(offset, name)
	}
	offset -= b.firstString
	end := uint64(offset) + uint64(len(name))
	return end < uint64(len(b.strings)) && b.strings[end] == 0 && string(b.strings[offset:end]) == name
}
