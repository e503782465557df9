package transparent

import (
	"cmp"
	"slices"

	"holdfast/xen/dom0/gueststate/linux"
)

// pirq is an interrupt line of an HVM guest's emulated computer that Xen delivers as an event. That is the default before Xen 4.19.
type pirq struct {
	Number uint32 `json:"number"`
	GSI    uint32 `json:"gsi"`
}

// irqLayout is where the kernel lists its Xen interrupts. Xen does not tell which line is behind a PIRQ.
type irqLayout struct {
	head                    uint64
	list, kind, number, gsi uint64 // in struct irq_info; the last three have 16 bits
}

const (
	mostIRQs = 4096
	irqPIRQ  = 1 // IRQT_PIRQ

	callPhysical    = 33
	physicalMapPIRQ = 13
	mapTypeGSI      = 1
)

// resolveIRQs returns nil if the tables lack any of it. Only a guest with PIRQs is refused then.
func resolveIRQs(tables *linux.Kernel) *irqLayout {
	r := &resolver{tables: tables}
	field := func(path string, size uint64) uint64 {
		offset, has, err := tables.FieldWith("irq_info", "evtchn", path) // several drivers have a structure of that name
		if r.err = cmp.Or(r.err, err); has != size {
			r.err = cmp.Or(r.err, linux.ErrNoTables)
		}
		return offset
	}
	l := &irqLayout{r.symbol("xen_irq_list_head"), field("list.next", 8), field("type", 2), field("u.pirq.pirq", 2), field("u.pirq.gsi", 2)}
	if r.err != nil {
		return nil
	}
	return l
}

// newest changes when the kernel adds an interrupt to its list.
func (l *irqLayout) newest(v *virtual) uint64 {
	if l == nil {
		return 0
	}
	return v.uint64(l.head + 8)
}

// pirqs returns those that the guest has mapped, whether it has bound them to a port or not. An MSI has no line, and is left out.
func (l *irqLayout) pirqs(v *virtual) (all []pirq) {
	if l == nil {
		return nil
	}
	short := func(address uint64) uint32 { return v.uint32(address) & 0xffff }
	for link, n := v.uint64(l.head), 0; link != l.head && v.err == nil; link, n = v.uint64(link), n+1 {
		if n == mostIRQs {
			v.fail("it has more than %d interrupts", mostIRQs)
		}
		if info := link - l.list; short(info+l.kind) == irqPIRQ && short(info+l.gsi) != 0 {
			all = append(all, pirq{short(info + l.number), short(info + l.gsi)})
		}
	}
	return all
}

func (s *setup) hasPIRQ(number uint32) bool {
	return slices.ContainsFunc(s.PIRQs, func(p pirq) bool { return p.Number == number })
}

func (p pirq) mapping() call {
	return call{"map an interrupt line", callPhysical, []uint64{physicalMapPIRQ}, words(domainSelf, mapTypeGSI, p.GSI, p.Number, 0, 0, 0, 0, 0, 0)}
}
