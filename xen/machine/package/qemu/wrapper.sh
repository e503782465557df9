#!/bin/sh
# Starts Debian's QEMU for Xen with the library of the package holdfast-qemu, which ends a leak of memory.
LD_PRELOAD=/usr/lib/holdfast/qemu-free-timers.so exec /usr/libexec/xen-qemu-system-i386.distrib "$@"
