package transparent

import (
	"errors"
	"slices"
)

// The records of an HVM context, and offsets in them: arch-x86/hvm/save.h.
const (
	recordEnd   = 0
	recordHead  = 1
	recordCPU   = 2
	recordLAPIC = 6

	descriptorBytes = 8
	headBytes       = 24
	headKHz         = 20
	lapicBytes      = 1024
	lapicIRR        = 0x200

	cpuRBX          = 520
	cpuRSP          = 568
	cpuRIP          = 640
	cpuRFLAGS       = 648
	cpuCR3          = 672
	cpuCR4          = 680
	cpuDR7          = 728
	cpuCS           = 736
	cpuSS           = 756
	cpuCSLimit      = 768
	cpuSSLimit      = 788
	cpuCSBase       = 808
	cpuCSAttributes = 888
	cpuSSAttributes = 908
	cpuLSTAR        = 960
	cpuTSC          = 1008
	cpuPendingEvent = 1016
	cpuBytes        = 1024 // at least
)

// cpu is the struct hvm_hw_cpu of a vCPU that is online.
type cpu struct {
	id     uint32
	record []byte
}

func (c cpu) get(register int) uint64        { return order.Uint64(c.record[register:]) }
func (c cpu) set(register int, value uint64) { order.PutUint64(c.record[register:], value) }
func (c cpu) inUserMode() bool               { return c.record[cpuCS]&3 == 3 }

// hvmContext has the records of an HVM context that matter here. They share its memory.
type hvmContext struct {
	head   []byte
	cpus   []cpu // vCPU 0 is the first
	lapics [][]byte
}

var errContext = errors.New("its HVM context is damaged, or its first vCPU is offline")

func parseContext(b []byte) (c hvmContext, err error) {
	for len(b) >= descriptorBytes {
		kind, instance, size := order.Uint16(b), order.Uint16(b[2:]), uint64(order.Uint32(b[4:]))
		if b = b[descriptorBytes:]; size > uint64(len(b)) {
			break
		}
		switch record := b[:size:size]; {
		case kind == recordEnd && c.head != nil && len(c.cpus) > 0 && c.cpus[0].id == 0:
			return c, nil
		case kind == recordHead && size >= headBytes:
			c.head = record
		case kind == recordCPU && size >= cpuBytes:
			c.cpus = append(c.cpus, cpu{uint32(instance), record})
		case kind == recordLAPIC && size >= lapicBytes:
			c.lapics = append(c.lapics, record)
		}
		b = b[size:]
	}
	return hvmContext{}, errContext
}

// requestInterrupt makes a vector pending in every local APIC.
func (c *hvmContext) requestInterrupt(vector int) {
	for _, lapic := range c.lapics {
		lapic[lapicIRR+vector/32*16+vector%32/8] |= 1 << (vector % 8)
	}
}

// advanceTSC lets so many nanoseconds pass on the time stamp counters.
func (c *hvmContext) advanceTSC(ns uint64) {
	ticks := ns / 1000 * uint64(order.Uint32(c.head[headKHz:])) / 1000
	for _, v := range c.cpus {
		v.set(cpuTSC, v.get(cpuTSC)+ticks)
	}
}

// alone returns a context in which only vCPU 0 is online. It runs in 64-bit kernel mode with interrupts off.
func (c *hvmContext) alone(cr3, rip, rbx uint64) []byte {
	const cr4PAE, flagsReserved, dr7Reserved, code64, data = 0x20, 2, 0x400, 0xa9b, 0xc93
	v := cpu{record: slices.Clone(c.cpus[0].record)}
	for register, value := range map[int]uint64{
		cpuCR3: cr3, cpuCR4: cr4PAE, cpuRIP: rip, cpuRBX: rbx, cpuRFLAGS: flagsReserved, cpuDR7: dr7Reserved, cpuCSBase: 0, cpuPendingEvent: 0,
	} {
		v.set(register, value)
	}
	for field, value := range map[int]uint32{
		cpuCS: kernelCS, cpuCSLimit: 1<<32 - 1, cpuCSAttributes: code64, cpuSS: kernelSS, cpuSSLimit: 1<<32 - 1, cpuSSAttributes: data,
	} {
		order.PutUint32(v.record[field:], value)
	}
	return appendRecord(appendRecord(appendRecord(nil, recordHead, 0, c.head), recordCPU, 0, v.record), recordEnd, 0, nil)
}

func appendRecord(b []byte, kind, instance uint16, record []byte) []byte {
	b = order.AppendUint16(order.AppendUint16(b, kind), instance)
	return append(order.AppendUint32(b, uint32(len(record))), record...)
}
