package hypercall

import (
	"bytes"
	"errors"
	"fmt"

	"golang.org/x/sys/unix"
)

const (
	domctlGetTSC    = 59
	domctlSetTSC    = 60
	domctlGetPolicy = 82
	domctlSetPolicy = 83
	hvmSetParam     = 0
)

// Param returns an HVM parameter of a domain, by its index in hvm/params.h.
func (x *Xen) Param(d Domain, index uint32) (uint64, error) {
	value, err := x.param(hvmGetParam, d, index, 0)
	if err != nil {
		return 0, failed(fmt.Sprintf("read its HVM parameter %d", index), d, err)
	}
	return value, nil
}

// SetParam sets one.
func (x *Xen) SetParam(d Domain, index uint32, value uint64) error {
	if _, err := x.param(hvmSetParam, d, index, value); err != nil {
		return failed(fmt.Sprintf("set its HVM parameter %d to %#x", index, value), d, err)
	}
	return nil
}

func (x *Xen) param(operation uint64, d Domain, index uint32, value uint64) (uint64, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	order.PutUint32(x.args, uint32(d))
	order.PutUint32(x.args[4:], index)
	order.PutUint64(x.args[8:], value)
	_, err := x.call(callHVM, operation, address(x.args))
	return order.Uint64(x.args[8:]), err
}

// TSC describes a domain's time stamp counter: struct xen_domctl_tsc_info.
type TSC struct {
	Mode        uint32 // tsc_mode of xl.cfg(5)
	KHz         uint32 // the rate that the guest sees; 0 in the mode "native"
	Incarnation uint32 // how often it has been started or restored
	ElapsedNS   uint64
}

// TSC returns that of a domain.
func (x *Xen) TSC(d Domain) (t TSC, err error) {
	err = x.domctl(domctlGetTSC, d, nil, func(b []byte) {
		t = TSC{Mode: order.Uint32(b), KHz: order.Uint32(b[4:]), Incarnation: order.Uint32(b[8:]), ElapsedNS: order.Uint64(b[16:])}
	})
	if err != nil {
		return TSC{}, failed("read the rate of its TSC", d, err)
	}
	return t, nil
}

// SetTSC has the hypervisor scale or emulate a domain's counter, so that it keeps its rate on this host. It must come before SetContext.
func (x *Xen) SetTSC(d Domain, t TSC) error {
	err := x.domctl(domctlSetTSC, d, func(b []byte) {
		order.PutUint32(b, t.Mode)
		order.PutUint32(b[4:], t.KHz)
		order.PutUint32(b[8:], t.Incarnation)
		order.PutUint64(b[16:], t.ElapsedNS)
	}, nil)
	if err != nil {
		return failed("set the rate of its TSC", d, err)
	}
	return nil
}

// Policy is what a domain's processors tell about themselves: arrays of xen_cpuid_leaf_t and of xen_msr_entry_t.
type Policy struct{ Leaves, MSRs []byte }

const (
	leafBytes = 24
	msrBytes  = 16
	// policyBytes is room for each of the two arrays; Xen 4.22 needs less than 2 KiB.
	policyBytes = 32 << 10
)

// Policy returns that of a domain. It does not change once the domain has run.
func (x *Xen) Policy(d Domain) (p Policy, err error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	err = x.domctlLocked(domctlGetPolicy, d, x.policyArrays(policyBytes, policyBytes), func(b []byte) {
		p.Leaves = bytes.Clone(x.data[:order.Uint32(b)*leafBytes])
		p.MSRs = bytes.Clone(x.data[policyBytes:][:order.Uint32(b[4:])*msrBytes])
	})
	if err != nil {
		return Policy{}, failed("read its CPU policy", d, err)
	}
	return p, nil
}

// SetPolicy gives a policy to a domain that has never run.
func (x *Xen) SetPolicy(d Domain, p Policy) error {
	if len(p.Leaves) > policyBytes || len(p.Leaves)%leafBytes != 0 || len(p.MSRs) > policyBytes || len(p.MSRs)%msrBytes != 0 {
		return failed("set its CPU policy", d, errors.New("the policy is damaged"))
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	copy(x.data, p.Leaves)
	copy(x.data[policyBytes:], p.MSRs)
	err := x.domctlLocked(domctlSetPolicy, d, x.policyArrays(len(p.Leaves), len(p.MSRs)), nil)
	if errors.Is(err, unix.EINVAL) || errors.Is(err, unix.ERANGE) {
		b := x.args[domctlHead:]
		err = fmt.Errorf("this host's processor cannot offer it (CPUID leaf %#x, subleaf %#x, MSR %#x): %w",
			order.Uint32(b[24:]), order.Uint32(b[28:]), order.Uint32(b[32:]), err)
	}
	if err != nil {
		return failed("set its CPU policy", d, err)
	}
	return nil
}

// policyArrays fills a struct xen_domctl_cpu_policy with arrays of these sizes in bytes.
func (x *Xen) policyArrays(leaves, msrs int) func([]byte) {
	return func(b []byte) {
		order.PutUint32(b, uint32(leaves/leafBytes))
		order.PutUint32(b[4:], uint32(msrs/msrBytes))
		order.PutUint64(b[8:], address(x.data))
		order.PutUint64(b[16:], address(x.data[policyBytes:]))
	}
}

const (
	callSysctl       = 35
	sysctlBytes      = 136
	sysctlFeatureset = 26
	featuresetHVM    = 3 // what an HVM or PVH guest gets unless its configuration says otherwise
	featuresetHVMMax = 5 // what it can be given at most
	featureWords     = 64
)

// sysctlVersions are those of sysctl's interface from Xen 4.17 to 4.22.
var sysctlVersions = []uint32{0x15, 0x16}

// GuestFeatures returns the CPU features that this host offers to guests, in the words of Xen's cpufeatureset.h. They depend on
// processor, microcode and Xen's command line.
func (x *Xen) GuestFeatures() ([]uint32, error) { return x.featureset(featuresetHVM) }

// MaxGuestFeatures returns the features that a guest can have on this host. SetPolicy drops all others without an error.
func (x *Xen) MaxGuestFeatures() ([]uint32, error) { return x.featureset(featuresetHVMMax) }

func (x *Xen) featureset(index uint32) ([]uint32, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	var err error
	for _, version := range sysctlVersions {
		clear(x.args[:sysctlBytes])
		order.PutUint32(x.args, sysctlFeatureset)
		order.PutUint32(x.args[4:], version)
		order.PutUint32(x.args[8:], index)
		order.PutUint32(x.args[12:], featureWords)
		order.PutUint64(x.args[16:], address(x.data))
		if _, err = x.call(callSysctl, address(x.args)); !errors.Is(err, unix.EACCES) { // which says: another version
			break
		}
	}
	if err != nil {
		return nil, fmt.Errorf("ask for the CPU features of guests: %w", err)
	}
	words := make([]uint32, order.Uint32(x.args[12:]))
	for i := range words {
		words[i] = order.Uint32(x.data[i*4:])
	}
	return words, nil
}
