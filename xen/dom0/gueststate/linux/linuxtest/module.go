package linuxtest

type module struct {
	name    string
	declare func()
}

// Module declares a loaded module. Boot calls declare, and the types declared in it are the module's. They may refer to the
// kernel's. A guest without modules is like a kernel without CONFIG_DEBUG_INFO_BTF_MODULES.
func (g *Guest) Module(name string, declare func()) {
	g.modules = append(g.modules, module{name, declare})
}

// loadModules builds the list btf_modules. No type of the kernel may be declared afterwards.
func (g *Guest) loadModules() {
	if len(g.modules) == 0 {
		return
	}
	const list, pointer, data, size, name = 8, 24, 32, 40, 48 // one object serves as both structs
	link := g.Struct("list_head", 16, Member{Name: "next", Type: g.Pointer()})
	g.Struct("btf_module", 32, Member{Name: "list", Offset: list, Type: link}, Member{Name: "btf", Offset: pointer, Type: g.Pointer()})
	g.Struct("btf", 104, Member{Name: "data", Offset: data, Type: g.Pointer()}, Member{Name: "data_size", Offset: size, Type: g.Int(4)},
		Member{Name: "name", Offset: name, Type: g.Array(g.Int(1), 56)})

	head := g.Variable("btf_modules", make([]byte, 16))
	kernel, previous := g.types, head
	for _, m := range g.modules {
		g.types = btf{last: kernel.last, firstString: len(kernel.strings)}
		m.declare()
		raw := g.types.encode()
		object, content := g.Allocate(104), g.Allocate(len(raw))
		g.Write(content, raw)
		g.PutUint64(object+pointer, object)
		g.PutUint64(object+data, content)
		g.PutUint32(object+size, uint32(len(raw)))
		g.Write(object+name, []byte(m.name))
		g.PutUint64(previous, object+list)
		previous = object + list
	}
	g.PutUint64(previous, head)
	g.types = kernel
}
