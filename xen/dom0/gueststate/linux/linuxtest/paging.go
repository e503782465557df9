package linuxtest

const (
	entryPresent  = 1 << 0
	entryWritable = 1 << 1
	entryHuge     = 1 << 7
	entryNoExec   = 1 << 63
	entryAddress  = 1<<52 - pageBytes
)

// Map maps one writable page of 4 KiB, 2 MiB or 1 GiB in the kernel's address space, as vmalloc and ioremap do.
func (g *Guest) Map(virtual, physical, size uint64) {
	g.mapPage(g.Physical(g.root), virtual, physical|entryWritable|entryNoExec, size)
}

func (g *Guest) mapPage(table, virtual, entry, size uint64) {
	span := uint64(1) << 39
	if g.options.FiveLevels {
		span <<= 9
	}
	for ; span > size; span >>= 9 {
		slot := g.Memory[table+virtual/span%512*8:]
		if le.Uint64(slot) == 0 {
			le.PutUint64(slot, g.tables.take(pageBytes, pageBytes)|entryPresent|entryWritable)
		}
		table = le.Uint64(slot) & entryAddress
	}
	if size > pageBytes {
		entry |= entryHuge
	}
	le.PutUint64(g.Memory[table+virtual/size%512*8:], entry|entryPresent)
}

// mapKernel maps the image and the direct map, the latter with pages of both common sizes.
func (g *Guest) mapKernel() {
	for at := uint64(textStart); at < imageEnd; at += pageBytes {
		if at >= dataStart || g.options.WritableTables {
			g.Map(imageBase+at, at, pageBytes)
		} else {
			g.mapPage(g.Physical(g.root), imageBase+at, at, pageBytes)
		}
	}
	for at := uint64(0); at < heapStart; at += pageBytes {
		g.Map(g.Virtual(at), at, pageBytes)
	}
	g.Map(g.Virtual(heapStart), heapStart, MemoryBytes-heapStart)
}

// processTable returns the CR3 of a process. Its table is on an odd frame with and without isolation, to tell apart readers that
// clear the bit of the user table blindly.
func (g *Guest) processTable() uint64 {
	const pcid = 5
	even := g.tables.take(2*pageBytes, 2*pageBytes)
	odd := even + pageBytes
	if g.options.Isolation {
		copy(g.Memory[even:], g.Bytes(g.root, pageBytes))
		g.mapPage(odd, g.entry, g.Physical(g.entry)&entryAddress, pageBytes)
	} else {
		copy(g.Memory[odd:], g.Bytes(g.root, pageBytes))
	}
	return odd | pcid
}
