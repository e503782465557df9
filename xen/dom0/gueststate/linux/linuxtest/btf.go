package linuxtest

import "slices"

// Type is the ID of a BTF type. IDs count up in the order of declaration.
type Type uint32

// Member is a member of a struct or union. It is anonymous if it has no name, and a bit field if it has Bits.
type Member struct {
	Name   string
	Offset int // in bytes
	Type   Type
	Bits   int
}

type btf struct {
	types, strings []byte
	last           Type
	firstString    int
}

func (b *btf) name(name string) uint32 {
	if name == "" {
		return 0
	}
	offset := b.firstString + len(b.strings)
	b.strings = append(append(b.strings, name...), 0)
	return uint32(offset)
}

func (b *btf) add(name string, kind, items int, words ...uint32) Type {
	b.types = appendWords(appendWords(b.types, b.name(name), uint32(kind<<24|items)), words...)
	b.last++
	return b.last
}

func (b *btf) encode() []byte {
	types, strings := uint32(len(b.types)), uint32(len(b.strings))
	return slices.Concat(appendWords(nil, 0x0001eb9f, 24, 0, types, types, strings), b.types, b.strings)
}

func appendWords(to []byte, words ...uint32) []byte {
	for _, word := range words {
		to = le.AppendUint32(to, word)
	}
	return to
}

// Int declares an integer of a size in bytes.
func (g *Guest) Int(size int) Type { return g.types.add("int", 1, 0, uint32(size), uint32(8*size)) }

// Pointer declares a pointer to void.
func (g *Guest) Pointer() Type { return g.types.add("", 2, 0, 0) }

// Array declares an array.
func (g *Guest) Array(element Type, length int) Type {
	return g.types.add("", 3, 0, 0, uint32(element), uint32(g.Int(4)), uint32(length))
}

// Struct declares a struct, which is anonymous if it has no name.
func (g *Guest) Struct(name string, size int, members ...Member) Type {
	return g.types.composite(name, 4, size, members)
}

// Union declares a union, which is anonymous if it has no name.
func (g *Guest) Union(name string, size int, members ...Member) Type {
	return g.types.composite(name, 5, size, members)
}

// Typedef declares another name for a type.
func (g *Guest) Typedef(name string, t Type) Type { return g.types.add(name, 8, 0, uint32(t)) }

// Const declares a type with a qualifier.
func (g *Guest) Const(t Type) Type { return g.types.add("", 10, 0, uint32(t)) }

func (b *btf) composite(name string, kind, size int, members []Member) Type {
	words := []uint32{uint32(size)}
	for _, m := range members {
		if m.Bits != 0 {
			kind |= 0x80 // the flag that says that offsets hold widths
		}
		words = append(words, b.name(m.Name), uint32(m.Type), uint32(m.Bits<<24|8*m.Offset))
	}
	return b.add(name, kind, len(members), words...)
}
