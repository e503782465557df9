// Package lab runs real Xen hosts in emulated machines on an ordinary Linux computer, without privilege.
//
//	holdfast lab up ─► Prepare ─► image (package image), saved state of a ready host
//	        │
//	        └─ starts ─► Supervise: a process of its own, which owns everything that runs
//	                        ├── wire.Network: the switches behind the hosts' NICs, and a client of its own
//	                        ├── machine.Machine, one per host
//	                        └── control socket ◄── holdfast lab status, exec, push, power, fault, down
//
// Everything of a lab ends with its supervisor. The kernel kills the emulators when the supervisor ends, however it
// ends. down removes what lies in its folders, or else the next up of the same name does. One lock per lab tells
// whether it runs.
//
// A host is started by continuing the saved state of a host that was ready, and by giving it its identity: name,
// addresses, time, random numbers. That takes seconds; a cold boot takes half a minute.
//
// Xen guests do not start under QEMU 9.1 or later, so with those versions the lab downloads QEMU 7.2. HOLDFAST_MIRROR selects another
// Debian mirror.
//
// # Machines
//
// The hosts a, b and c have 2 GiB and one CPU each, and their addresses end in 1, 2 and 3. The witness w has 384 MiB, and is only on
// mgmt, at 10.77.0.10. Guest N has the address 10.77.8.(101+N).
//
//	mgmt            10.77.0.0/24               all members
//	alink0, alink1  10.77.1.0/24, 10.77.2.0/24 all hosts; a1 and a2 in scripts
//	lan             10.77.8.0/24               guests and clients
//
// A default host is a small system that lives in memory, without systemd, udev, LVM or hotplug scripts. It has the disks /dev/lab/data
// and /dev/lab/system, of 4 GiB each, with a volatile cache. Each new size of a host or dom0 needs one full boot. A dom0 that
// miscalibrates its CPU frequency on a busy computer is switched to Xen's slower clock source, with a warning.
//
// Such a host has the packages of Debian 12, or with Config.Xen those of Debian 13.
//
// A guest serves registers on port 7000, Redis on 6379, or PostgreSQL on 5432. An HVM guest supports only registers, and has no disk if
// it uses PV drivers.
//
// With --daemon FOLDER, each machine gets that tree and supervises the program of its single systemd unit, except while
// /run/daemon.hold exists. The program gets a NOTIFY_SOCKET, and its output goes to /var/log/daemon.log. /var/lib/holdfast is on the
// disk system, and survives a power loss.
//
// Disk faults affect /dev/lab/data, or /dev/lab/system if the fault names the VM "system". A full disk appears as I/O errors, except
// that a scenario's "disk-full ROLE system" fills the file system of a running member. In "lab fault", the timeout T of io-delay is 10
// s, and storage-cut is not supported. Package wire has the network's faults.
//
// # Stock machines
//
// With --stock, the machines are Debian 12 with Xen 4.17, or Debian 13 with --xen 4.20 (see Stock). The first start installs Debian and
// saves the machines' states, which takes over 15 minutes. The package is installed afterwards, so all builds share these states. After
// a power loss a machine boots from its disk, which takes minutes.
//
// The guest is a PVH guest with Debian 12 and a Redis that flushes every write, and boots through GRUB from an LVM volume. Scripts need
// the driver holdfast and the service log, and can have no faults of the toolstack or the disk system.
//
// # Several CPUs, AVX and UEFI
//
// With --host-cpus, hosts are slower but behave more like hardware: the guest runs in parallel with dom0, and links use AES-GCM instead
// of ChaCha20. PVH and HVM guests are kept off the first CPU, where a race in QEMU 7.2 reboots them. Two vCPUs of such a guest
// therefore run in parallel only with "--host-cpus 3" or more. If the computer has fewer CPUs than a host, dom0 gets only the first.
//
// The hosts' CPUs have no AVX, because QEMU 7.2 does not tell Xen when a guest enables it, and Xen then mixes up the registers of its
// domains. With --avx, the lab adds the missing intercept of XSETBV to Debian 12's source of QEMU and compiles it, which needs "make
// lab-avx-deps" and about ten minutes.
//
// The UEFI tests need "make firmware", mtools, sfdisk and xorriso. Other builds of OVMF write CR8 in their interrupt handler, which
// fails an assertion in QEMU 7.2 if an interrupt is pending, and so kills the host.
//
// # Tests of checkpoints
//
// The tests of transparent checkpoints and of AVX run an unmodified Debian kernel with the load of package probe. A test that fails
// saves the logs of the daemons, Xen, dom0 and the guest below out/lab. xen/testbed/README.md lists the variables that they read.
//
// Under full load, Linux 6.1 usually logs a timing warning here. "hrtimer: interrupt took" means that three timer interrupts in a row
// overran the next timer, which the lab's dom0s log too. "Long readout interval" comes from a busy computer. The TSC is marked unstable
// because the emulated CPU does not report a constant one, as current hardware does.
package lab
