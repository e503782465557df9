package linux

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
)

// Types may refer to each other in circles, so these bound the work of one Field call.
const (
	maxTypeDepth = 32
	maxTypeSteps = 1 << 18
)

var errTypeTooComplex = errors.New("the type is nested too deeply")

// Field returns the offset and size in bytes of a field of a struct, a union or a typedef. The path is written as in C, such as
// "base[1].cycle_last", and looks through anonymous members but not through pointers. The empty path is the whole type.
//
// A flexible array has the size 0 and no elements. A bit field is an error. So is a name that several types have, unless they
// agree in their size and in the field.
func (k *Kernel) Field(structName, path string) (offset, size uint64, err error) {
	return k.FieldWith(structName, "", path)
}

// FieldWith is like Field for a name that unrelated parts of the kernel use, such as irq_info. It considers only the types of that
// name that have a certain member.
func (k *Kernel) FieldWith(structName, member, path string) (offset, size uint64, err error) {
	r := resolver{btf: k.types}
	ids := r.candidates(k.types, structName, member)
	if len(ids) == 0 && k.types.base != nil {
		ids = r.candidates(k.types.base, structName, member)
	}
	switch {
	case len(ids) == 0 && member != "":
		return 0, 0, fmt.Errorf("its kernel has no struct %s with a member %s", structName, member)
	case len(ids) == 0:
		return 0, 0, fmt.Errorf("its kernel has no struct %s", structName)
	}
	first, err := r.locate(ids[0], path)
	for _, id := range ids[1:] {
		if other, otherErr := r.locate(id, path); other != first || (otherErr == nil) != (err == nil) {
			return 0, 0, fmt.Errorf("its kernel has several different types named %s", structName)
		}
	}
	if err != nil {
		return 0, 0, fmt.Errorf("its kernel has no usable %s: %w", strings.TrimSuffix(structName+"."+path, "."), err)
	}
	return first.offset, first.size, nil
}

// A layout is the place of a field in a type of whole bytes.
type layout struct{ offset, size, whole uint64 }

// A place is a part of a type.
type place struct {
	id     uint32
	offset uint64
}

type resolver struct {
	*btf
	steps int
}

// candidates returns the types with a name that a table itself declares, except those that certainly lack a member.
func (r *resolver) candidates(table *btf, name, member string) (ids []uint32) {
	for _, id := range table.named {
		if !r.isName(r.byID(id).name(), name) {
			continue
		}
		if member != "" {
			if _, has, err := r.findMember(place{id: id}, member, 0); err == nil && !has {
				continue
			}
		}
		ids = append(ids, id)
	}
	return ids
}

func (r *resolver) locate(id uint32, path string) (layout, error) {
	whole, err := r.sizeOf(id)
	if err != nil {
		return layout{}, err
	}
	at := place{id: id}
	if path != "" {
		for step := range strings.SplitSeq(path, ".") {
			if at, err = r.follow(at, step); err != nil {
				return layout{}, err
			}
		}
	}
	size, err := r.sizeOf(at.id)
	if err != nil {
		return layout{}, err
	}
	if at.offset > whole || size > whole-at.offset {
		return layout{}, errors.New("it lies outside the struct")
	}
	return layout{at.offset, size, whole}, nil
}

// follow takes one step of a path: the name of a member, then any number of indexes.
func (r *resolver) follow(at place, step string) (place, error) {
	parts := strings.Split(step, "[")
	at, found, err := r.findMember(at, parts[0], 0)
	if err != nil {
		return place{}, err
	}
	if !found || parts[0] == "" {
		return place{}, fmt.Errorf("there is no member %q", parts[0])
	}
	for _, part := range parts[1:] {
		digits, closed := strings.CutSuffix(part, "]")
		index, err := strconv.ParseUint(digits, 10, 32)
		if err != nil || !closed {
			return place{}, fmt.Errorf("%q has a malformed index", step)
		}
		if at, err = r.element(at, index); err != nil {
			return place{}, err
		}
	}
	return at, nil
}

func (r *resolver) findMember(in place, name string, depth int) (at place, found bool, err error) {
	t, err := r.underlying(in.id)
	if err != nil || !t.composite() {
		return place{}, false, err
	}
	if r.steps += t.items(); depth > maxTypeDepth {
		return place{}, false, errTypeTooComplex
	}
	for i := range t.items() {
		memberName, id, bits := t.member(i)
		at := place{id, in.offset + uint64(bits/8)}
		bitField := bits%8 != 0 || t.flag() && bits>>24 != 0
		switch {
		case memberName == 0 && !bitField:
			if at, found, err := r.findMember(at, name, depth+1); found || err != nil {
				return at, found, err
			}
		case r.isName(memberName, name):
			member, err := r.underlying(id)
			if err == nil && (bitField || member.partial()) {
				err = errors.New("it is a bit field")
			}
			return at, true, err
		}
	}
	return place{}, false, nil
}

func (r *resolver) element(in place, index uint64) (place, error) {
	t, err := r.underlying(in.id)
	if err != nil {
		return place{}, err
	}
	if t.kind() != kindArray {
		return place{}, errors.New("it is not an array")
	}
	id, length := t.array()
	if index >= length {
		return place{}, fmt.Errorf("the array has %d elements", length)
	}
	size, err := r.sizeOf(in.id)
	return place{id, in.offset + index*(size/length)}, err
}

// underlying looks through typedefs and qualifiers.
func (r *resolver) underlying(id uint32) (btfType, error) {
	for range maxTypeDepth {
		if r.steps++; r.steps > maxTypeSteps {
			break
		}
		t := r.byID(id)
		if t == nil {
			return nil, fmt.Errorf("type %d does not exist", id)
		}
		switch t.kind() {
		case kindTypedef, kindVolatile, kindConst, kindRestrict, kindTypeTag:
			id = t.target()
		default:
			return t, nil
		}
	}
	return nil, errTypeTooComplex
}

// sizeOf returns the size of a type, which is below 4 GiB.
func (r *resolver) sizeOf(id uint32) (uint64, error) {
	size := uint64(1)
	for range maxTypeDepth {
		t, err := r.underlying(id)
		if err != nil {
			return 0, err
		}
		var factor uint64
		switch t.kind() {
		case kindArray:
			id, factor = t.array()
		case kindPointer:
			factor = 8
		case kindInt, kindStruct, kindUnion, kindEnum, kindEnum64, kindFloat:
			factor = t.size()
		default:
			return 0, errors.New("the type has no size")
		}
		if size *= factor; size > math.MaxUint32 {
			return 0, errors.New("the type is too large")
		}
		if t.kind() != kindArray {
			return size, nil
		}
	}
	return 0, errTypeTooComplex
}
