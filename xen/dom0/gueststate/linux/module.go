package linux

import (
	"cmp"
	"fmt"
)

const (
	maxModules         = 4096
	maxModuleNameBytes = 64

	errNoModuleBTF missingTable = "its kernel has no BTF for modules (CONFIG_DEBUG_INFO_BTF_MODULES)"
)

// Module returns a Kernel whose Field also knows the types of a loaded module, and prefers them to the kernel's. It does not know
// the module's symbols, nor the types of any other module. The name is as lsmod prints it.
//
// The error matches ErrNoTables if no loaded module of that name has BTF. That includes a driver that is built in, whose types are
// the kernel's own.
func (k *Kernel) Module(m Memory, name string) (*Kernel, error) {
	space := k.Space(m)
	where, err := k.findModuleBTF(space, name)
	if err != nil {
		return nil, err
	}
	if where.End-where.Start > maxBTFBytes {
		return nil, fmt.Errorf("the BTF of its module %s is larger than %d MiB", name, maxBTFBytes>>20)
	}
	raw := make([]byte, where.End-where.Start)
	if err := space.Read(where.Start, raw); err != nil {
		return nil, fmt.Errorf("the BTF of its module %s cannot be read: %w", name, err)
	}
	if again, err := k.findModuleBTF(space, name); err != nil || again != where {
		return nil, fmt.Errorf("its module %s was unloaded while its BTF was read", name)
	}
	module := *k
	if module.types, err = parseBTF(raw, cmp.Or(k.types.base, k.types)); err != nil {
		return nil, fmt.Errorf("the BTF of its module %s is malformed: %w", name, err)
	}
	return &module, nil
}

// moduleList has the address of the list btf_modules and the offsets of the fields on the way to a module's BTF (kernel/bpf/btf.c).
type moduleList struct{ head, next, link, btf, name, data, size uint64 }

func (k *Kernel) moduleList() (l moduleList, err error) {
	if len(k.Symbols("btf_modules")) == 0 {
		return l, errNoModuleBTF
	}
	l.head, err = k.Symbol("btf_modules")
	offset := func(structName, path string) (offset uint64) {
		if err == nil {
			offset, _, err = k.Field(structName, path)
		}
		return offset
	}
	l.next, l.link, l.btf = offset("list_head", "next"), offset("btf_module", "list"), offset("btf_module", "btf")
	l.name, l.data, l.size = offset("btf", "name"), offset("btf", "data"), offset("btf", "data_size")
	return l, err
}

func (k *Kernel) findModuleBTF(space Space, name string) (Range, error) {
	l, err := k.moduleList()
	if err != nil {
		return Range{}, err
	}
	where, found, err := l.find(space, name)
	if err != nil {
		return Range{}, fmt.Errorf("its kernel's list of modules cannot be read: %w", err)
	}
	if !found {
		return Range{}, missingTable("its kernel has not loaded a module " + name + " with BTF")
	}
	return where, nil
}

func (l moduleList) find(space Space, name string) (where Range, found bool, err error) {
	link := l.head
	for range maxModules {
		if link, err = space.Uint64(link + l.next); err != nil || link == l.head {
			return Range{}, false, err
		}
		btf, err := space.Uint64(link - l.link + l.btf)
		if err != nil {
			return Range{}, false, err
		}
		if module, err := space.String(btf+l.name, maxModuleNameBytes); err != nil {
			return Range{}, false, err
		} else if module == name {
			data, dataErr := space.Uint64(btf + l.data)
			size, sizeErr := space.Uint32(btf + l.size)
			return Range{data, data + uint64(size)}, true, cmp.Or(dataErr, sizeErr)
		}
	}
	return Range{}, false, fmt.Errorf("it does not end within %d entries", maxModules)
}
