package guestconfig

import (
	"fmt"
	"math/bits"
	"slices"
	"strconv"
	"strings"

	"holdfast/xen/hypervisor"
	"holdfast/xen/internal/core/events"
)

// Host is a host's name, and the software and processor that it runs guests with.
type Host struct {
	Name string
	hypervisor.Release
}

// CheckResume returns why the guest cannot be checkpointed on one of two hosts and resume on the other, or nil.
// What is not known of a host is no obstacle.
func (s *Spec) CheckResume(a, b Host) error {
	if why := VersionConflict(a, b, s.HVM); why != "" {
		return fmt.Errorf("%s, so %s cannot resume from a checkpoint on the other host. Install the same version on both, or use level ha", why, s.Definition.Name)
	}
	return s.CheckProcessors(a, b)
}

// VersionConflict names the versions of Xen, or with deviceModel also of QEMU, that keep a guest from resuming on the other of two hosts.
// It returns "" if there is no conflict. Patch releases do not change the format of a guest's state.
func VersionConflict(a, b Host, deviceModel bool) string {
	conflict := func(x, y string) bool { return x != "" && y != "" && series(x) != series(y) }
	switch {
	case conflict(a.Xen, b.Xen):
		return fmt.Sprintf("%s has Xen %s and %s has %s", a.Name, a.Xen, b.Name, b.Xen)
	case deviceModel && conflict(a.DeviceModel, b.DeviceModel):
		return fmt.Sprintf("%s has QEMU %s and %s has %s", a.Name, a.DeviceModel, b.Name, b.DeviceModel)
	}
	return ""
}

// series returns the first two numbers of a version: 4.17 of 4.17.5.
func series(version string) string {
	parts := strings.SplitN(version, ".", 3)
	return strings.Join(parts[:min(2, len(parts))], ".")
}

// CheckProcessors is the part of CheckResume that compares the processors.
func (s *Spec) CheckProcessors(a, b Host) error {
	names, incompatible := diffFeatures(a.Processor, b.Processor)
	if a.Features != "" && b.Features != "" {
		names, _ = diffFeatures(a.Features, b.Features)
	}
	names = slices.DeleteFunc(names, func(name string) bool { return slices.Contains(s.HiddenFeatures, name) })
	hosts, vm := a.Name+" and "+b.Name, s.Definition.Name
	switch {
	case incompatible:
		return fmt.Errorf("the processors of %s are incompatible, so %s cannot resume from a checkpoint on the other host. Use level ha", hosts, vm)
	case len(names) > 0:
		return fmt.Errorf("the processors of %s differ in %s, so %s could crash after a failover. Hide these features with cpuid = \"host,%s=0\" and restart it, or use level ha",
			hosts, events.List(names), vm, strings.Join(names, "=0,"))
	case s.NativeTSC && ratesDiffer(a.MHz, b.MHz):
		return fmt.Errorf("the time stamp counters of %s run at %d and %d MHz, so the clock of %s would run at the wrong rate after a failover. "+
			"Remove tsc_mode from its configuration and restart it, or use level ha", hosts, a.MHz, b.MHz, vm)
	}
	return nil
}

// ratesDiffer reports whether two known rates are more than 2 % apart: less may be an error of Xen's calibration.
func ratesDiffer(a, b int) bool {
	return min(a, b) > 0 && max(a, b)*100 > min(a, b)*102
}

// diffFeatures returns the features that only one of two processors has, and whether they differ in a way that cannot be hidden from a guest.
// What is unknown is no difference.
func diffFeatures(one, other string) (names []string, incompatible bool) {
	a, b := strings.Split(one, ":"), strings.Split(other, ":")
	for word := range min(len(a), len(b)) {
		x, errX := strconv.ParseUint(a[word], 16, 32)
		y, errY := strconv.ParseUint(b[word], 16, 32)
		if errX != nil || errY != nil {
			return nil, false
		}
		for rest := x ^ y; rest != 0; rest &= rest - 1 {
			if name := features[word][bits.TrailingZeros64(rest)]; name != "" {
				names = append(names, name)
			}
		}
		incompatible = incompatible || (x^y)&unmaskable[word] != 0
	}
	return names, incompatible
}

// unmaskable are the bits that cannot be hidden from a guest, by word: how a processor saves its registers, and sse4a, which all of AMD's
// processors have and none of Intel's.
var unmaskable = map[int]uint64{4: 1<<32 - 1, 3: 1 << 6}

// features are those by which guests choose their code at boot, and that they would miss on another processor. Words and bits are those of
// hw_caps in "xl info"; the names are those of xl.cfg(5).
var features = map[int]map[int]string{
	1: {
		0: "sse3", 1: "pclmulqdq", 9: "ssse3", 12: "fma", 13: "cmpxchg16", 17: "pcid", 19: "sse4_1", 20: "sse4_2", 22: "movbe", 23: "popcnt", 25: "aes",
		26: "xsave", 28: "avx", 29: "f16c", 30: "rdrand",
	},
	2: {22: "mmxext", 25: "ffxsr", 26: "page1gb", 27: "rdtscp", 30: "3dnowext", 31: "3dnow"},
	3: {0: "lahfsahf", 5: "abm", 7: "misalignsse", 8: "3dnowprefetch", 11: "xop", 16: "fma4", 21: "tbm"},
	5: {
		0: "fsgsbase", 3: "bmi1", 5: "avx2", 7: "smep", 8: "bmi2", 9: "erms", 10: "invpcid", 11: "rtm", 16: "avx512f", 17: "avx512dq", 18: "rdseed", 19: "adx",
		20: "smap", 21: "avx512-ifma", 23: "clflushopt", 24: "clwb", 28: "avx512cd", 29: "sha", 30: "avx512bw", 31: "avx512vl",
	},
	6: {
		1: "avx512-vbmi", 2: "umip", 3: "pku", 6: "avx512-vbmi2", 8: "gfni", 9: "vaes", 10: "vpclmulqdq", 11: "avx512-vnni", 12: "avx512-bitalg",
		14: "avx512-vpopcntdq", 22: "rdpid",
	},
	// The words from here on are not in hw_caps. Speculation controls come with microcode; a guest that uses one faults where it is missing.
	8: {0: "clzero", 12: "ibpb", 14: "ibrs", 15: "amd-stibp", 24: "amd-ssbd", 25: "virt-ssbd", 28: "psfd"},
	9: {
		10: "md-clear", 14: "serialize", 22: "amx-bf16", 23: "avx512-fp16", 24: "amx-tile", 25: "amx-int8", 26: "ibrsb", 27: "stibp", 28: "l1d-flush",
		29: "arch-caps", 31: "ssbd",
	},
	10: {4: "avx-vnni", 5: "avx512-bf16"},
	11: {27: "sbpb"},
	13: {0: "intel-psfd", 1: "ipred-ctrl", 2: "rrsba-ctrl", 4: "bhi-ctrl"},
}
