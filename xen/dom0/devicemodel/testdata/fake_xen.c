/*
 * Stands in for Xen's libraries, so that Debian's QEMU for Xen runs its code for Xen on any computer. Every call succeeds, no guest
 * makes a request, and xenstore is empty. It is preloaded for BenchmarkGrowth.
 */
#include <errno.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/eventfd.h>
#include <sys/mman.h>

#define RETURNS(value, name) long name(void) { return value; }

enum { PAGE_BYTES = 4096, HANDLE = 8 };

RETURNS(HANDLE, xc_interface_open)
RETURNS(HANDLE, xendevicemodel_open)
RETURNS(HANDLE, xenevtchn_open)
RETURNS(HANDLE, xenforeignmemory_open)
RETURNS(HANDLE, xengnttab_open)
RETURNS(HANDLE, xs_daemon_open)
RETURNS(HANDLE, xs_open)

RETURNS(0, xc_domain_populate_physmap_exact)
RETURNS(0, xendevicemodel_create_ioreq_server)
RETURNS(0, xendevicemodel_get_ioreq_server_info)
RETURNS(0, xendevicemodel_map_io_range_to_ioreq_server)
RETURNS(0, xendevicemodel_map_pcidev_to_ioreq_server)
RETURNS(0, xendevicemodel_set_ioreq_server_state)
RETURNS(0, xendevicemodel_set_isa_irq_level)
RETURNS(0, xendevicemodel_unmap_io_range_from_ioreq_server)
RETURNS(1, xenevtchn_bind_interdomain)
RETURNS(0, xengnttab_close)
RETURNS(0, xengnttab_grant_copy)

RETURNS(1, xs_mkdir)
RETURNS(1, xs_set_permissions)
RETURNS(1, xs_watch)
RETURNS(1, xs_write)
RETURNS((errno = ENOENT, 0), xs_directory)
RETURNS((errno = ENOENT, 0), xs_read)
RETURNS(eventfd(0, 0), xs_fileno)

int xenevtchn_fd(void)
{
	static int fd;

	if (!fd)
		fd = eventfd(0, 0);
	return fd;
}

void *xenforeignmemory_map2(void *handle, uint32_t domain, void *address, int protection, int flags, size_t pages)
{
	return mmap(address, pages * PAGE_BYTES, protection, flags | MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
}

long xenforeignmemory_map_resource(void *handle, uint16_t domain, unsigned type, unsigned id, unsigned long first, unsigned long pages, void **address)
{
	*address = mmap(NULL, pages * PAGE_BYTES, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	return HANDLE;
}
