/*
 * Frees the timers that QEMU leaks on Xen. It is preloaded into Debian's QEMU, which so needs no rebuild for a security update.
 *
 * Whenever QEMU continues, as it does after each checkpoint, xen_hvm_change_state_handler in hw/xen/xen-hvm-common.c calls:
 *
 *   1. xenevtchn_fd,
 *   2. g_malloc0, for a new timer that overwrites its only pointer to the last one,
 *   3. xendevicemodel_set_ioreq_server_state, to enable its I/O request server.
 *
 * This library passes those calls on unchanged, and notes the timer. It frees an earlier one only if that is not pending, and has the
 * same clock, callback and argument as its successor. So it does nothing to a QEMU that makes other calls, or that keeps one timer.
 * If QEMU ever frees such a timer itself, the library stops for good.
 *
 * QEMU holds its global lock during these calls, and while it changes or runs those timers.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdlib.h>

/* The layout of QEMUTimer in QEMU 7.2 and 10.0. */
struct timer {
	int64_t expiry; /* NOT_PENDING, or when it is due */
	void *clock, *callback, *argument;
	struct timer *next;
	int attributes, scale;
};

enum {
	NOT_PENDING = -1,
	MOST_REPLACED = 256, /* each is pending for at most 100 ms */
};

static __thread bool expecting_timer;   /* between steps 1 and 2 */
static __thread struct timer *allocated; /* between steps 2 and 3 */

static struct timer *_Atomic current;
static atomic_bool qemu_frees_timers;
static struct timer *replaced[MOST_REPLACED];
static int replaced_count;

/* ORIGINAL is the function that the one of that name here hides. It is looked up at its first use, which may precede any constructor. */
#define ORIGINAL(name) ({                          \
	static void *_Atomic found;                \
	if (!found)                                \
		found = dlsym(RTLD_NEXT, #name);   \
	(__typeof__(&name))found;                  \
})

/* The programs that QEMU starts must not inherit this library. */
__attribute__((constructor)) static void forget_preload(void)
{
	unsetenv("LD_PRELOAD");
}

int xenevtchn_fd(void *handle)
{
	int fd = ORIGINAL(xenevtchn_fd)(handle);

	expecting_timer = true;
	allocated = NULL;
	return fd;
}

void *g_malloc0(size_t size)
{
	void *block = ORIGINAL(g_malloc0)(size);

	if (expecting_timer && size == sizeof(struct timer))
		allocated = block;
	expecting_timer = false;
	return block;
}

void g_free(void *block)
{
	if (block == allocated)
		allocated = NULL;
	if (block && block == current)
		qemu_frees_timers = true;
	ORIGINAL(g_free)(block);
}

static bool same_purpose(const struct timer *a, const struct timer *b)
{
	return a->clock == b->clock && a->callback == b->callback && a->argument == b->argument;
}

/* replace makes a new timer the current one, and frees those before it that have expired. */
static void replace(struct timer *successor)
{
	struct timer *last = current;
	int kept = 0;

	current = successor;
	if (last && last != successor && same_purpose(last, successor) && replaced_count < MOST_REPLACED)
		replaced[replaced_count++] = last;
	for (int i = 0; i < replaced_count; i++) {
		if (replaced[i]->expiry == NOT_PENDING)
			ORIGINAL(g_free)(replaced[i]);
		else
			replaced[kept++] = replaced[i];
	}
	replaced_count = kept;
}

int xendevicemodel_set_ioreq_server_state(void *handle, uint16_t domain, uint16_t server, int enabled)
{
	if (enabled && allocated && !qemu_frees_timers && allocated->expiry == NOT_PENDING && allocated->callback)
		replace(allocated);
	expecting_timer = false;
	allocated = NULL;
	return ORIGINAL(xendevicemodel_set_ioreq_server_state)(handle, domain, server, enabled);
}
