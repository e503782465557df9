// Package image makes what the lab's machines boot: the Xen hypervisor, the kernel, and the initial RAM file systems of
// dom0, of the guests and of the witness. It makes all of it from Debian's packages and without root.
//
//	recipe ─► resolve ─► fetch ─► unpack ─► collect ─► write
//	           apt-get   apt-get  dpkg-deb  programs with their libraries,
//	           index     .deb     folders   modules with what they depend on
//
//	cache/  packages/   apt's own state, and the .deb files
//	        lock.json   the packages that were resolved, with their digests
//	        images/KEY/ xen, vmlinux, dom0.cpio, guest.cpio, witness.cpio, manifest.json
//	        services/KEY.img  what a guest needs besides for one service: a file system, see service.go
//	        emulators-avx/KEY/  a QEMU that is compiled from Debian's source package, see avx.go
//
// KEY is a digest of everything that goes in: packages, recipe, and the program that runs inside. An image is made in a
// folder of another name and renamed when it is complete. So a folder named by its key is always whole. Whoever builds
// holds a lock, which the kernel releases if he dies.
//
// Stock machines are whole installations of Debian instead (stock.go). mmdebstrap installs the packages into a tar
// archive, which is kept. The archive is unpacked under fakeroot, configured, and written as an ext4 file system.
//
// The package starts no machine and needs no QEMU.
package image
