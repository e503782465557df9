package probe

import "golang.org/x/sys/unix"

// holdRegisters loads the pattern into the vector registers, sleeps, loads the general registers, spins, and stores them all.
//
//go:noescape
func holdRegisters(r *round)

func cpuid(leaf, subleaf uint32) (a, b, c uint32)

// enabledState returns XCR0.
func enabledState() uint32

// vectorState returns the components that this process can use, and their mask for XSAVE.
func vectorState() (components []component, mask uint64) {
	const osxsave, requestPermission = 1 << 27, 0x1023 // the latter is ARCH_REQ_XCOMP_PERM
	components = []component{sse}
	if _, _, features := cpuid(1, 0); features&osxsave == 0 {
		return components, 0
	}
	enabled := enabledState()
	if _, _, refused := unix.RawSyscall(unix.SYS_ARCH_PRCTL, requestPermission, tileData, 0); refused != 0 {
		enabled &^= 1<<tileConfig | 1<<tileData
	}
	mask = 1 << sse.number
	for _, c := range extensions {
		if enabled&(1<<c.number) != 0 {
			size, offset, _ := cpuid(0xd, uint32(c.number))
			c.offset, c.size = int(offset), int(size)
			components, mask = append(components, c), mask|1<<c.number
		}
	}
	return components, mask
}
