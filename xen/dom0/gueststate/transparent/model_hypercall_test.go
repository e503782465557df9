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

// virtual returns the memory at an address of a vCPU whose page tables end in a large page, or nil.
func (x *domain) virtual(c cpu, address uint64) []byte {
	const present, writable, large = 1, 2, 0x80
	entry := c.get(cpuCR3)
	for shift := 39; shift >= 21; shift -= 9 {
		table := x.page(frameOf(entry))
		if table == nil {
			return nil
		}
		if entry = order.Uint64(table[address>>shift%512*8:]); entry&(present|writable) != present|writable || entry&large != 0 != (shift == 21) {
			return nil
		}
	}
	return x.at(entry&^0x1fffff + address&0x1fffff)
}

// execute interprets the stub's machine code until it has yielded twice. It knows only the encodings that the stub needs.
func (x *domain) execute(context hvmContext) error {
	c, vmcall := context.cpus[0], "\x0f\x01\xc1"
	if x.vendor != "GenuineIntel" {
		vmcall = "\x0f\x01\xd9"
	}
	if len(context.cpus) > 1 || c.get(cpuRFLAGS)&0x200 != 0 || c.inUserMode() {
		return errors.New("the guest's own code may run")
	}
	var rax, rdi, rsi uint64
	rip, rbx, zero := c.get(cpuRIP), c.get(cpuRBX), false
	for steps, yields := 0, 0; yields < 2; steps++ {
		code := x.virtual(c, rip)
		is := func(opcode string, operand int) bool {
			found := bytes.HasPrefix(code, []byte(opcode))
			if found {
				code, rip = code[len(opcode):], rip+uint64(len(opcode)+operand)
			}
			return found
		}
		switch {
		case steps > 100:
			return errors.New("it never yields")
		case is("\x8b\x33", 0): // mov esi, [rbx]
			rsi = uint64(order.Uint32(x.virtual(c, rbx)))
		case is("\x85\xf6", 0): // test esi, esi
			zero = rsi == 0
		case is("\x74", 1): // jz
			if zero {
				rip += uint64(int8(code[0]))
			}
		case is("\xeb", 1): // jmp
			rip += uint64(int8(code[0]))
		case is("\x48\x8d\xbb", 4): // lea rdi, [rbx+displacement]
			rdi = rbx + uint64(int32(order.Uint32(code)))
		case is("\xb8", 4): // mov eax, immediate
			rax = uint64(order.Uint32(code))
		case is("\xc7\x03", 4): // mov dword [rbx], immediate
			copy(x.virtual(c, rbx), code[:4])
		case is("\x31\xff", 0): // xor edi, edi
			rdi = 0
		case !is(vmcall, 0):
			return fmt.Errorf("invalid opcode at %#x", rip)
		case rax == 13:
			x.multicall(c, rdi, rsi)
		case rax == 29 && rdi == 0:
			yields++
		default:
			return fmt.Errorf("hypercall %d with %#x", rax, rdi)
		}
	}
	return nil
}

func (x *domain) multicall(c cpu, list, count uint64) {
	for i := range count {
		entry, errno := x.virtual(c, list+64*i), unix.ENOSYS
		arg := func(n int) uint64 { return order.Uint64(entry[16+8*n:]) }
		switch order.Uint64(entry) {
		case 21: // vm_assist: enable, runstate_update_flag
			x.runstateFlag, errno = arg(0) == 0 && arg(1) == 5, 0
		case 24:
			errno = x.vcpuOp(arg(0), arg(1), x.virtual(c, arg(2)))
		case 29: // sched_op: watchdog
			if arg(0) == 6 {
				_, errno = x.watchdogOp(x.virtual(c, arg(1)))
			}
		case 32:
			errno = x.eventOp(arg(0), x.virtual(c, arg(1)))
		case 34:
			errno = x.hvmOp(arg(0), x.virtual(c, arg(1)))
		}
		order.PutUint64(entry[8:], -uint64(errno))
	}
}

// watchdogOp sets a timer, or frees it with a timeout of 0. For the number 0 it takes the first free one, and returns its number.
func (x *domain) watchdogOp(data []byte) (uint32, unix.Errno) {
	timer, timeout := int(order.Uint32(data)), time.Duration(order.Uint32(data[4:]))*time.Second
	if timer == 0 {
		free := slices.Index(x.watchdogs[:], 0)
		if free < 0 {
			return 0, unix.ENOSPC
		}
		x.watchdogs[free] = timeout
		return uint32(free + 1), 0
	}
	if timer > len(x.watchdogs) || x.watchdogs[timer-1] == 0 {
		return 0, unix.EINVAL
	}
	x.watchdogs[timer-1] = timeout
	return 0, 0
}

func (x *domain) vcpuOp(operation, id uint64, data []byte) unix.Errno {
	if id >= uint64(len(x.vcpus)) {
		return unix.ENOENT
	}
	switch v, frame, offset := &x.vcpus[id], state.Frame(order.Uint64(data)), order.Uint32(data[8:]); {
	case operation == 4: // get_runstate_info
		for i, word := range x.runstate[id] {
			order.PutUint64(data[8*i:], word)
		}
	case operation == 5: // register_runstate_memory_area
		v.runstateArea = order.Uint64(data)
	case operation == 10 && v.info == 0 && x.page(frame) != nil && offset <= state.PageBytes-64: // register_vcpu_info
		v.info = addressOf(frame) + uint64(offset)
		clear(x.at(v.info)[:64])
		x.publishTime()
	default:
		return unix.EINVAL
	}
	return 0
}

func (x *domain) hvmOp(operation uint64, data []byte) unix.Errno {
	switch first, second := order.Uint32(data), order.Uint32(data[4:]); {
	case operation == 0 && first == 0x7ff0: // set_param
		x.params[second] = order.Uint64(data[8:])
	case operation == 23 && int(first) < len(x.vcpus): // set_evtchn_upcall_vector
		x.vcpus[first].upcallVector = second
	default:
		return unix.EINVAL
	}
	return 0
}

func (x *domain) eventOp(operation uint64, data []byte) unix.Errno {
	first, second, frame := order.Uint32(data), order.Uint32(data[4:]), state.Frame(order.Uint64(data))
	isVCPU := func(id uint32) bool { return int(id) < len(x.vcpus) }
	switch id := order.Uint32(data[12:]); {
	case operation == 1 && isVCPU(second): // bind_virq
		order.PutUint32(data[8:], x.open(hypercall.PortVIRQ, second, first))
	case operation == 6 && first&0xffff == 0x7ff0 && len(x.ports) < 4096: // alloc_unbound
		order.PutUint32(data[4:], x.open(hypercall.PortUnbound, 0, first>>16))
	case operation == 7 && isVCPU(first): // bind_ipi
		order.PutUint32(data[4:], x.open(hypercall.PortIPI, first, 0))
	case operation == 11 && isVCPU(id) && x.vcpus[id].control == 0 && x.page(frame) != nil && order.Uint32(data[8:]) == 0: // init_control
		x.vcpus[id].control = frame
	case operation == 12 && x.vcpus[0].control != 0 && x.page(frame) != nil: // expand_array
		x.eventArray = append(x.eventArray, frame)
	case int(first) >= len(x.ports) || x.ports[first].Kind == hypercall.PortClosed:
		return unix.EINVAL
	case operation == 3: // close
		x.ports[first].Kind = hypercall.PortClosed
		x.event(first).clear(eventPending)
	case operation == 4 && first == storePort: // send
		x.serveStoreRing()
	case operation == 8 && isVCPU(second) && x.ports[first].Kind <= hypercall.PortInterdomain: // bind_vcpu
		x.ports[first].VCPU = second
	case operation == 9:
		x.unmask(first)
	case operation == 13 && second < 16: // set_priority
		x.ports[first].priority = second
	default:
		return unix.EINVAL
	}
	return 0
}
