package daemon

import (
	"fmt"
	"math/bits"
	"slices"
	"strconv"
	"strings"

	"holdfast/engine/model"
	"holdfast/xen/hypervisor"
)

// features are what guests choose their code by when they start, and would miss on another processor. They are in the words and at the bits in which
// "xl info" has them as hw_caps, with the names that xl.cfg(5) knows.
var features = []map[int]string{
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

// kinds are bits that nothing can hide from a guest: how a processor saves its registers, and sse4a, which all of AMD's have and none of Intel's.
var kinds = map[int]uint64{4: 1<<32 - 1, 3: 1 << 6}

// apart returns the features that only one of two processors has, and whether nothing can hide that from a guest. What is not known is no difference.
func apart(one, other string) (names []string, hopeless bool) {
	a, b := strings.Split(one, ":"), strings.Split(other, ":")
	for word := range min(len(a), len(b)) {
		x, wrong := strconv.ParseUint(a[word], 16, 32)
		y, bad := strconv.ParseUint(b[word], 16, 32)
		if wrong != nil || bad != nil {
			return nil, false
		}
		for rest := x ^ y; rest != 0; rest &= rest - 1 {
			if word < len(features) && features[word] != nil {
				if name := features[word][bits.TrailingZeros64(rest)]; name != "" {
					names = append(names, name)
				}
			}
		}
		hopeless = hopeless || (x^y)&kinds[word] != 0
	}
	return names, hopeless
}

// suits returns why a guest that runs on one of two hosts cannot go on from memory on the other one's processor, or nil.
func (d *Daemon) suits(g *guest, first model.NodeID, one hypervisor.Release, second model.NodeID, other hypervisor.Release) error {
	names, hopeless := apart(one.Processor, other.Processor)
	if one.Features != "" && other.Features != "" {
		names, _ = apart(one.Features, other.Features)
	}
	hidden := strings.Split(strings.ReplaceAll(strings.Join(g.config["cpuid"], ","), " ", ""), ",")
	names = slices.DeleteFunc(names, func(name string) bool { return slices.Contains(hidden, name+"=0") })
	hosts := d.memberName(first) + " and " + d.memberName(second)
	switch {
	case hopeless:
		return fmt.Errorf("the processors of %s are of different kinds, so %s cannot go on from memory between them. Give it level ha", hosts, g.definition.Name)
	case len(names) > 0:
		return fmt.Errorf("the processors of %s differ in %s, so %s could crash when it goes on from memory. Hide that from it, and start it anew: cpuid = \"host,%s=0\". Or give it level ha",
			hosts, list(names), g.definition.Name, strings.Join(names, "=0,"))
	case nativeTSC(g) && ratesDiffer(one.MHz, other.MHz):
		return fmt.Errorf("the processors of %s count time at %d and %d MHz, so the clock of %s would run at the wrong rate after a failover. "+
			"Remove tsc_mode from its configuration and start it anew, or give it level ha", hosts, one.MHz, other.MHz, g.definition.Name)
	}
	return nil
}

// nativeTSC reports whether a guest reads the host's own time stamp counter, which Xen then neither scales nor emulates.
func nativeTSC(g *guest) bool {
	return slices.Contains([]string{"native", "native_paravirt", "2", "3"}, g.config.Text("tsc_mode"))
}

// ratesDiffer reports whether two known rates are more than 2 % apart: less may be an error of Xen's calibration.
func ratesDiffer(one, other int) bool {
	return min(one, other) > 0 && max(one, other)*100 > min(one, other)*102
}

// fits returns why a guest cannot go on from memory on the other of two hosts, or nil. What is not known of a host is no reason.
func (d *Daemon) fits(g *guest, first model.NodeID, one hypervisor.Release, second model.NodeID, other hypervisor.Release) error {
	if why := d.differ(first, one, second, other, g.config.HVM()); why != "" {
		return fmt.Errorf("%s, so %s cannot go on from memory between them. Bring both to the same version, or give it level ha", why, g.definition.Name)
	}
	return d.suits(g, first, one, second, other)
}

// unfit returns the hosts on which a VM that runs on this one cannot go on from memory.
func (d *Daemon) unfit(vm model.VMID) (hosts model.NodeSet) {
	definition, _ := d.definition(vm)
	g, err := readGuest(definition)
	if err != nil {
		return 0
	}
	self := d.cfg.Engine.ID
	for rest := d.node.Pool().Members().Hosts.Without(self); !rest.Empty(); rest = rest.Without(rest.First()) {
		if d.fits(g, self, d.release(self), rest.First(), d.release(rest.First())) != nil {
			hosts = hosts.With(rest.First())
		}
	}
	return hosts
}

// sayUnfit tells the engine where the VMs that run here cannot go on, so that the pool moves no second copy there by itself.
func (d *Daemon) sayUnfit() {
	for id, v := range d.vms {
		if v.instance == nil || d.node.Pool().VM(id).Level != model.LevelFT {
			continue
		}
		if hosts := d.unfit(id); hosts != v.unfit {
			v.unfit = hosts
			v.tell(model.Event{Kind: model.EventUnfit, Hosts: hosts})
		}
	}
}

// misplaced names the VMs whose second copy lies on a host where they may not go on: the machine has got another processor.
func (d *Daemon) misplaced() (todo []string) {
	for _, c := range d.node.Pool().VMs() {
		definition, known := d.definition(c.VM)
		if c.Level != model.LevelFT || !known {
			continue
		}
		g, err := readGuest(definition)
		if err != nil {
			continue
		}
		second := c.Homes.Other(c.Primary)
		if err := d.suits(g, c.Primary, d.release(c.Primary), second, d.release(second)); err != nil {
			todo = append(todo, err.Error())
		}
	}
	return todo
}
