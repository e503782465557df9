package transparent

// moduleList is where the kernel lists its modules and their symbols: module.h.
type moduleList struct {
	head                        uint64
	state, link, name           uint64 // in struct module
	symbols, symbolCount, names uint64 // likewise
}

const (
	mostModules         = 4096
	mostModuleSymbols   = 4096
	mostModuleNameBytes = 64
	mostSymbolNameBytes = 512

	// In the states from this one on, a module is being removed, or has no symbols yet.
	moduleGoing = 2

	// The layout of an Elf64_Sym.
	symbolName, symbolValue, symbolBytes = 0, 8, 24
)

func resolveModules(r *resolver) *moduleList {
	return &moduleList{
		head:        r.symbol("modules"),
		state:       r.field("module", "state", 4),
		link:        r.field("module", "list.next", 8),
		name:        r.offset("module", "name"),
		symbols:     r.field("module", "core_kallsyms.symtab", 8),
		symbolCount: r.field("module", "core_kallsyms.num_symtab", 4),
		names:       r.field("module", "core_kallsyms.strtab", 8),
	}
}

// find returns the address of a struct module, or 0 if no module of that name is loaded.
func (l *moduleList) find(v *virtual, name string) uint64 {
	link := l.head
	for range mostModules {
		if link = v.uint64(link); link == l.head || v.err != nil {
			return 0
		}
		module := link - l.link
		if v.string(module+l.name, mostModuleNameBytes) == name && v.uint32(module+l.state) < moduleGoing {
			return module
		}
	}
	v.fail("it has more than %d modules", mostModules)
	return 0
}

// symbol returns the address of a symbol of a small module, or 0 if that is not loaded.
func (l *moduleList) symbol(v *virtual, moduleName, name string) uint64 {
	module := l.find(v, moduleName)
	if module == 0 {
		return 0
	}
	symbols, names := v.uint64(module+l.symbols), v.uint64(module+l.names)
	for i := range count(v, module+l.symbolCount, mostModuleSymbols, "symbols in its module "+moduleName) {
		symbol := symbols + i*symbolBytes
		if v.string(names+uint64(v.uint32(symbol+symbolName)), mostSymbolNameBytes) == name {
			return v.uint64(symbol + symbolValue)
		}
	}
	v.fail("its module %s has no symbol %s", moduleName, name)
	return 0
}
