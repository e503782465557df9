package featureset

// names has the features on which a guest relies from its boot on, by word and bit, as the setting cpuid of xl.cfg(5) spells them. It
// faults where an instruction or a speculation control is missing, and is unprotected where an immunity such as mds-no is.
//
// Left out are what all 64-bit processors have, what Xen emulates or sets by itself, and hints about speed.
var names = map[int]map[int]string{
	1: {
		0: "sse3", 1: "pclmulqdq", 9: "ssse3", 12: "fma", 13: "cmpxchg16", 17: "pcid", 19: "sse4_1", 20: "sse4_2", 22: "movbe",
		23: "popcnt", 25: "aes", 26: "xsave", 28: "avx", 29: "f16c", 30: "rdrand",
	},
	2: {20: "nx", 22: "mmxext", 25: "ffxsr", 26: "page1gb", 27: "rdtscp", 30: "3dnowext", 31: "3dnow"},
	3: {
		0: "lahfsahf", 5: "abm", 6: "sse4a", 7: "misalignsse", 8: "3dnowprefetch", 11: "xop", 16: "fma4", 21: "tbm", 26: "dbext",
		30: "addr-msk-ext",
	},
	4: {0: "xsaveopt", 1: "xsavec", 2: "xgetbv1", 3: "xsaves"},
	5: {
		0: "fsgsbase", 3: "bmi1", 4: "hle", 5: "avx2", 7: "smep", 8: "bmi2", 9: "erms", 10: "invpcid", 11: "rtm", 14: "mpx",
		16: "avx512f", 17: "avx512dq", 18: "rdseed", 19: "adx", 20: "smap", 21: "avx512-ifma", 23: "clflushopt", 24: "clwb",
		28: "avx512cd", 29: "sha", 30: "avx512bw", 31: "avx512vl",
	},
	6: {
		0: "prefetchwt1", 1: "avx512-vbmi", 2: "umip", 3: "pku", 6: "avx512-vbmi2", 8: "gfni", 9: "vaes", 10: "vpclmulqdq",
		11: "avx512-vnni", 12: "avx512-bitalg", 14: "avx512-vpopcntdq", 22: "rdpid", 25: "cldemote", 27: "movdiri", 28: "movdir64b",
		31: "pks",
	},
	8: {
		0: "clzero", 2: "rstr-fp-err-ptrs", 12: "ibpb", 14: "ibrs", 15: "amd-stibp", 19: "ibrs-same-mode", 24: "amd-ssbd",
		25: "virt-ssbd", 26: "ssb-no", 28: "psfd", 29: "btc-no", 30: "ibpb-ret",
	},
	9: {
		8: "avx512-vp2intersect", 10: "md-clear", 11: "rtm-always-abort", 14: "serialize", 16: "tsxldtrk", 22: "amx-bf16",
		23: "avx512-fp16", 24: "amx-tile", 25: "amx-int8", 26: "ibrsb", 27: "stibp", 28: "l1d-flush", 29: "arch-caps", 31: "ssbd",
	},
	10: {0: "sha512", 1: "sm3", 2: "sm4", 4: "avx-vnni", 5: "avx512-bf16", 7: "cmpccxadd", 19: "wrmsrns", 23: "avx-ifma"},
	11: {0: "no-nest-bp", 6: "nscb", 8: "auto-ibrs", 27: "sbpb", 28: "ibpb-brtype", 29: "srso-no", 30: "srso-us-no"},
	13: {0: "intel-psfd", 1: "ipred-ctrl", 2: "rrsba-ctrl", 4: "bhi-ctrl", 5: "mcdt-no"},
	15: {4: "avx-vnni-int8", 5: "avx-ne-convert", 10: "avx-vnni-int16"},
	16: {
		0: "rdcl-no", 1: "eibrs", 4: "intel-ssb-no", 5: "mds-no", 6: "if-pschange-mc-no", 8: "taa-no", 13: "sbdr-ssdp-no",
		14: "fbsdp-no", 15: "psdp-no", 20: "bhi-no", 24: "pbrsb-no", 26: "gds-no", 27: "rfds-no",
	},
	17: {30: "its-no"},
	18: {1: "tsa-sq-no", 2: "tsa-l1-no"},
}
