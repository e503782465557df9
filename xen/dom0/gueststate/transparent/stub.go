package transparent

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/xen/dom0/hypercall"
	"holdfast/xen/hypervisor/state"
)

// call is a hypercall that the stub makes. If data is set, its address follows args, and it gets what Xen writes there.
type call struct {
	what   string
	number uint64
	args   []uint64
	data   []byte
}

// stub makes hypercalls in the name of a twin. Xen takes some only from the guest itself, so a few instructions run on the twin's first
// vCPU. They live in pages that are borrowed from the guest's first MiB, where Linux shares nothing with Xen but the shared info.
type stub struct {
	xen    Xen
	domain hypercall.Domain
	base   uint64
	pages  [stubPages][]byte
	saved  [stubPages][]byte // the guest's content
}

// The stub's pages. Its page tables map the first 2 MiB to themselves.
const (
	pagePML4 = iota
	pagePDPT
	pagePD
	pageCode // the mailbox is in its second half
	pageCalls
	pageData
	stubPages

	mailbox       = state.PageBytes / 2 // the number of calls to make; 0 when they are made
	callBytes     = 64                  // struct multicall_entry, and the room for its data
	callsPerBatch = state.PageBytes / callBytes
)

// stubCode waits for calls. RBX has the address of the mailbox.
func stubCode(vmcall []byte) []byte {
	return slices.Concat(
		[]byte{0x8b, 0x33}, // again: mov esi, [rbx]
		[]byte{0x85, 0xf6}, //        test esi, esi
		[]byte{0x74, 0x15}, //        jz idle
		[]byte{0x48, 0x8d, 0xbb, 0x00, 0x08, 0x00, 0x00}, //        lea rdi, [rbx+2048]
		[]byte{0xb8, 13, 0, 0, 0}, vmcall,                //        multicall(rdi, esi)
		[]byte{0xc7, 0x03, 0, 0, 0, 0},    //        mov dword [rbx], 0
		[]byte{0x31, 0xff},                // idle:  xor edi, edi
		[]byte{0xb8, 29, 0, 0, 0}, vmcall, //        sched_op(SCHEDOP_yield)
		[]byte{0xeb, 0xd9}, //        jmp again
	)
}

// hypercallInstruction returns VMMCALL or VMCALL, by the vendor in CPUID leaf 0.
func hypercallInstruction(policy hypercall.Policy) []byte {
	const ebx = 12 // in a struct xen_cpuid_leaf
	if vendor := policy.Leaves[min(ebx, len(policy.Leaves)):]; bytes.HasPrefix(vendor, []byte("Auth")) || bytes.HasPrefix(vendor, []byte("Hygo")) {
		return []byte{0x0f, 0x01, 0xd9}
	}
	return []byte{0x0f, 0x01, 0xc1}
}

// startStub loads the stub into a paused twin. Its close gives the pages back, and leaves the twin paused.
func startStub(x Xen, d hypercall.Domain, p *physical, guest *hvmContext, sharedInfo state.Frame) (*stub, error) {
	policy, err := x.Policy(d)
	if err != nil {
		return nil, err
	}
	first := state.Frame(0x20)
	if sharedInfo-first < stubPages {
		first += stubPages
	}
	s := &stub{xen: x, domain: d, base: addressOf(first)}
	for i := range s.pages {
		s.pages[i] = p.page(first + state.Frame(i))
	}
	if p.err != nil {
		return nil, p.err
	}
	for i, page := range s.pages {
		s.saved[i] = bytes.Clone(page)
		clear(page)
	}
	const table, largePage = 0x23, 0xe3 // present, writable and accessed; also dirty and large
	order.PutUint64(s.pages[pagePML4], s.address(pagePDPT)|table)
	order.PutUint64(s.pages[pagePDPT], s.address(pagePD)|table)
	order.PutUint64(s.pages[pagePD], largePage)
	copy(s.pages[pageCode], stubCode(hypercallInstruction(policy)))
	return s, x.SetContext(d, guest.alone(s.address(pagePML4), s.address(pageCode), s.address(pageCode)+mailbox))
}

func (s *stub) address(page int) uint64 { return s.base + uint64(page)*state.PageBytes }

func (s *stub) close() {
	for i, page := range s.pages {
		copy(page, s.saved[i])
	}
}

// do makes the calls in their order. It fails if one of them does.
func (s *stub) do(calls ...call) error {
	for batch := range slices.Chunk(calls, callsPerBatch) {
		for i, c := range batch {
			entry := s.pages[pageCalls][i*callBytes:][:callBytes]
			clear(entry)
			order.PutUint64(entry, c.number)
			order.PutUint64(entry[8:], ^uint64(unix.ECANCELED-1)) // the result, unless Xen gets to it
			for j, arg := range append(slices.Clip(c.args), s.address(pageData)+uint64(i*callBytes)) {
				order.PutUint64(entry[16+8*j:], arg)
			}
			copy(s.pages[pageData][i*callBytes:], c.data)
		}
		if err := s.run(len(batch)); err != nil {
			return err
		}
		for i, c := range batch {
			if result := int64(order.Uint64(s.pages[pageCalls][i*callBytes+8:])); result < 0 {
				return fmt.Errorf("%s: %w", c.what, unix.Errno(-result))
			}
			copy(c.data, s.pages[pageData][i*callBytes:])
		}
	}
	return nil
}

const (
	// stubTime is how long the twin may wait for a processor, and xenstored for its turn.
	stubTime = 20 * time.Second
	// pollInterval is the time between two looks at memory that the stub or xenstored is about to write.
	pollInterval = 50 * time.Microsecond
	// mostPauses is how often a domain may have been paused: by its builder, and by the toolstack.
	mostPauses = 4
)

// run lets the twin run until it has made so many calls.
func (s *stub) run(calls int) error {
	waiting := shared32(s.pages[pageCode], mailbox)
	waiting.Store(uint32(calls))
	unpaused := 0
	for began := time.Now(); waiting.Load() != 0; time.Sleep(pollInterval) {
		info, err := s.xen.Info(s.domain)
		switch {
		case err != nil:
		case info.Shutdown || time.Since(began) > stubTime:
			err = errors.New("its first vCPU does not make the hypercalls for the guest: see xl dmesg")
		case info.Paused && unpaused < mostPauses:
			unpaused++
			err = s.xen.Unpause(s.domain)
		}
		if err != nil {
			return errors.Join(err, s.xen.Pause(s.domain))
		}
	}
	return s.xen.Pause(s.domain)
}
