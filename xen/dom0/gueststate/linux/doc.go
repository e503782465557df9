// Package linux reads the tables in which an x86-64 Linux kernel, 6.1 or later, describes itself: VMCOREINFO, kallsyms for the
// addresses of symbols, and BTF for the layouts of structs. It never guesses an address and never writes to the guest.
//
//	CR3, LSTAR ──► kernel image ──► vmcoreinfo_data ──► VMCOREINFO ──► kallsyms ──► BTF
//
// Guest memory is untrusted input and may change while it is read. Each table is copied before it is parsed, and every loop and
// allocation has a bound. A hostile kernel can describe itself falsely, but cannot make this package panic or hang.
//
// An unprivileged user of the guest must not be able to supply the tables. Such a user can fill any free page, and the writable
// part of the image has some: the kernel frees its init sections and padding, and may leave them mapped. A VMCOREINFO is therefore
// accepted only if it leads to a kallsyms in the read-only part of the image, whose vmcoreinfo_data leads back to it.
//
// BTF is parsed here and not by github.com/cilium/ebpf/btf. That package decodes, by recursion, every type that the requested one
// can reach through pointers: thousands for most kernel structs, and as deep as a hostile guest likes. Offsets need none of them.
//
// The package has no state of its own. A Kernel is immutable and may be shared between goroutines.
package linux
