/* Stands in for GLib and Xen's libraries. It counts the blocks that are allocated, and aborts if one is freed twice. */
#include <stdint.h>
#include <stdlib.h>

long blocks;

/* Blocks are never reused, and a byte behind the largest one says that it was freed. */
enum { LARGEST = 128 };

int is_freed(void *block) { return ((char *)block)[LARGEST]; }

void *g_malloc0(size_t size)
{
	if (size > LARGEST)
		abort();
	blocks++;
	return calloc(1, LARGEST + 1);
}

void g_free(void *block)
{
	if (!block)
		return;
	if (is_freed(block))
		abort();
	((char *)block)[LARGEST] = 1;
	blocks--;
}

int xenevtchn_fd(void *handle) { return *(int *)handle; }

int xendevicemodel_set_ioreq_server_state(void *handle, uint16_t domain, uint16_t server, int enabled)
{
	return *(int *)handle + domain + server + enabled;
}
