package linux

import (
	"cmp"
	"errors"
	"fmt"

	"holdfast/xen/hypervisor/state"
)

// Memory is the physical memory of a guest.
//
// If it also has a method Prefetch(frames []state.Frame), Open announces with it up to 1024 frames that it is about to read. Some
// of them may be absent, and the slice is valid only during the call.
type Memory interface {
	// Page returns the 4096 bytes of a frame, valid at least until the next call. An absent frame is an error.
	Page(f state.Frame) ([]byte, error)
}

// Registers are those of one online vCPU, which may be in user mode.
type Registers struct{ CR3, CR4, LSTAR uint64 }

// ErrNoTables matches the errors of Open that say that the kernel lacks a table. Their text is a clause about the guest for an
// operator, such as "its kernel has no BTF (CONFIG_DEBUG_INFO_BTF)".
var ErrNoTables = errors.New("the guest's kernel lacks a table")

type missingTable string

func (e missingTable) Error() string      { return string(e) }
func (missingTable) Is(target error) bool { return target == ErrNoTables }

const (
	errNoVMCoreInfo missingTable = "it has no VMCOREINFO: it is not 64-bit Linux 6.0 or later, or is still booting"
	errNoKallsyms   missingTable = "its kernel's VMCOREINFO names no kallsyms (Linux 6.0 or later with CONFIG_KALLSYMS)"
	errNoVariables  missingTable = "its kernel's kallsyms has no variables (CONFIG_KALLSYMS_ALL)"
	errNoBTF        missingTable = "its kernel has no BTF (CONFIG_DEBUG_INFO_BTF)"
)

// Kernel describes the kernel that a guest ran when Open read it. It holds no reference to the guest's memory.
type Kernel struct {
	// Release is what uname -r prints: at most 64 printable ASCII characters.
	Release string

	major, minor int
	root         uint64 // the physical address of init_top_pgt
	levels       int
	symbols      *kallsyms
	types        *btf
}

// Open finds and verifies the tables of a guest's kernel. The guest may run meanwhile. The page table that CR3 names can then be
// freed, so Open copies it first, and a caller should try again with fresh registers after an error. Everything rests on that
// copy: to rule out that a user of the guest refills the freed table in time, serve that frame from a copy made in the same pause
// as the registers, and likewise the frame before it, which is the kernel's table under page table isolation.
func Open(m Memory, r Registers) (*Kernel, error) {
	img, err := findImage(m, r)
	if err != nil {
		return nil, err
	}
	var refusal error
	for info, err := range img.vmcoreinfos() {
		var k *Kernel
		if err == nil {
			k, err = openSymbols(img, info, r.LSTAR)
		}
		if err != nil {
			// It may be a forgery or a stale copy, which must not hide the real one.
			refusal = cmp.Or(refusal, err)
			continue
		}
		if err := k.openTypes(img); err != nil {
			return nil, err
		}
		return k, nil
	}
	return nil, cmp.Or(refusal, error(errNoVMCoreInfo))
}

// openSymbols reads the kallsyms that a VMCOREINFO names, and checks that both belong to the running kernel.
func openSymbols(img *image, info vmcoreinfo, lstar uint64) (*Kernel, error) {
	k := &Kernel{Release: info.values["OSRELEASE"], levels: img.space.levels}
	var err error
	if k.major, k.minor, err = parseRelease(k.Release); err != nil {
		return nil, err
	}
	if k.symbols, err = readKallsyms(img, info); err != nil {
		return nil, err
	}
	if err := k.expect("entry_SYSCALL_64", lstar, "the vCPU's LSTAR"); err != nil {
		return nil, err
	}
	if len(k.Symbols("init_top_pgt")) == 0 {
		return nil, errNoVariables
	}
	for _, name := range []string{"_stext", "init_top_pgt"} {
		if err := k.expect(name, info.symbol(name), "VMCOREINFO"); err != nil {
			return nil, err
		}
	}
	if k.root, err = img.pageTable(info.symbol("init_top_pgt"), lstar); err != nil {
		return nil, err
	}
	pointer, err := k.Symbol("vmcoreinfo_data")
	if err != nil {
		return nil, err
	}
	if address, err := img.space.Uint64(pointer); err != nil {
		return nil, err
	} else if address != info.address {
		return nil, fmt.Errorf("its kernel's VMCOREINFO is at %#x, but the one found is at %#x", address, info.address)
	}
	return k, nil
}

// expect checks the address of a symbol against another source.
func (k *Kernel) expect(name string, want uint64, source string) error {
	address, err := k.Symbol(name)
	if err == nil && address != want {
		return fmt.Errorf("its kernel's kallsyms has %s at %#x, but %s says %#x", name, address, source, want)
	}
	return err
}

// openTypes reads BTF, and checks all three tables together on one value: the release in init_uts_ns.
func (k *Kernel) openTypes(img *image) error {
	start, stop := k.Symbols("__start_BTF"), k.Symbols("__stop_BTF")
	if len(start) != 1 || len(stop) != 1 || start[0] == stop[0] {
		return errNoBTF
	}
	if stop[0]-start[0] > maxBTFBytes {
		return fmt.Errorf("its kernel's BTF, from %#x to %#x, is larger than %d MiB", start[0], stop[0], maxBTFBytes>>20)
	}
	raw, err := img.constant("BTF", start[0], stop[0]-start[0])
	if err != nil {
		return err
	}
	if k.types, err = parseBTF(raw, nil); err != nil {
		return fmt.Errorf("its kernel's BTF is malformed: %w", err)
	}
	namespace, err := k.Symbol("init_uts_ns")
	if err != nil {
		return err
	}
	offset, _, err := k.Field("uts_namespace", "name.release")
	if err != nil {
		return err
	}
	release, err := img.space.String(namespace+offset, maxReleaseBytes)
	if err == nil && release != k.Release {
		return fmt.Errorf("its kernel has the release %q in init_uts_ns, but %q in VMCOREINFO", release, k.Release)
	}
	return err
}

// Version returns the first two numbers of the release.
func (k *Kernel) Version() (major, minor int) { return k.major, k.minor }

// Space returns the kernel's address space in m, by init_top_pgt. It reads nothing, and the result does not keep k alive.
func (k *Kernel) Space(m Memory) Space {
	return Space{tables: m, data: m, root: k.root, levels: k.levels}
}
