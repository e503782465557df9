package image

import "context"

// networkKernel is the kernel of installed hosts with a shell, the modules that mount another machine's files, and those that the
// tests of network code and of shares use.
var networkKernel = recipe{
	Packages: []string{"linux-image-amd64", staticShell},
	Files:    []string{"usr/bin/busybox"},
	Links:    [][2]string{{"bin", "usr/bin"}, {"sbin", "usr/sbin"}, {"lib", "usr/lib"}, {"usr/sbin/modprobe", "../bin/busybox"}},
	Dirs:     []string{"dev", "proc", "sys"},
	Loaded:   []string{"9pnet_virtio", "9p", "overlay", "tun", "loop"}, // without udev, a device appears only with its module
	Modules: []string{
		"8021q", "bonding", "bridge", "dummy", "ifb", "macvlan", "openvswitch", "veth", "vxlan", "wireguard",
		"sch_fq", "sch_htb", "sch_ingress", "sch_netem", "sch_plug", "sch_prio", "sch_tbf",
		"cls_basic", "cls_bpf", "cls_flower", "cls_matchall", "cls_u32",
		"act_bpf", "act_gact", "act_mirred", "act_pedit", "act_police", "act_skbedit", "act_vlan",
		"crc32c-generic", "nf_tables", "tcp_bbr", "tcp_diag", "udp_diag",
		"nfsd", "nfsv3", "nfsv4", "cifs", "nls_utf8", "cmac", "gcm", "ccm", "ghash-generic", "ext4",
	},
}

// BuildNetworkKernel returns the kernel that xen/lab/kerneltest boots, and makes it if the cache does not have it. Its first process
// can be a shell script. Options.Program is not used.
func BuildNetworkKernel(ctx context.Context, o Options) (*GuestKernel, error) {
	return buildKernel(ctx, o, "network", kernelSuites[13], networkKernel)
}
