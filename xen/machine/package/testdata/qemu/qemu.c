/*
 * Makes the calls of a QEMU that continues 1,000 times, and prints how many blocks are allocated then. It aborts if one that it still
 * uses was freed. Its argument says what kind of QEMU it is:
 *
 *   leaks    as 7.2 and 10.0 do
 *   pending  likewise, but each timer stays pending for ten rounds
 *   frees    its last timer before it allocates the next one
 *   keeps    one timer, so that the next allocation is that of a handler
 *   several  keeps timers with different arguments
 */
#include <assert.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

extern long blocks;
int is_freed(void *block);
void *g_malloc0(size_t size);
void g_free(void *block);
int xenevtchn_fd(void *handle);
int xendevicemodel_set_ioreq_server_state(void *handle, uint16_t domain, uint16_t server, int enabled);

enum { ROUNDS = 1000, PENDING_ROUNDS = 10, TIMER_WORDS = 6, EXPIRY = 0, CALLBACK = 2, ARGUMENT = 3 };

static const char *kind;

static int is(const char *name) { return strcmp(kind, name) == 0; }

int main(int argc, char **argv)
{
	static int64_t *timers[ROUNDS];
	void *handler = NULL;
	int handle = 7;

	assert(argc == 2 && !getenv("LD_PRELOAD"));
	kind = argv[1];
	for (int i = 0; i < ROUNDS; i++) {
		assert(xendevicemodel_set_ioreq_server_state(&handle, 10, 100, 0) == 117);
		assert(xenevtchn_fd(&handle) == 7);
		if (i > 0 && is("frees"))
			g_free(timers[i - 1]);
		if (i > 0 && is("keeps")) {
			timers[i] = timers[0];
		} else {
			timers[i] = g_malloc0(TIMER_WORDS * sizeof(int64_t));
			timers[i][EXPIRY] = -1;
			timers[i][CALLBACK] = 1;
			timers[i][ARGUMENT] = is("several") ? i : 0;
		}
		void *last_handler = handler;
		handler = g_malloc0(is("keeps") ? TIMER_WORDS * sizeof(int64_t) : 100);
		g_free(last_handler);
		assert(xendevicemodel_set_ioreq_server_state(&handle, 10, 100, 1) == 118);

		assert(!is_freed(timers[i]) && !is_freed(handler));
		if (is("pending")) {
			timers[i][EXPIRY] = 5;
			if (i >= PENDING_ROUNDS) {
				assert(!is_freed(timers[i - PENDING_ROUNDS]));
				timers[i - PENDING_ROUNDS][EXPIRY] = -1;
			}
		}
	}
	printf("%ld", blocks);
}
