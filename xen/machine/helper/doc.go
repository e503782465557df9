// Package helper changes a machine for its daemon, as root. systemd starts one "holdfast helper" for each connection to its socket.
//
//	HelperRequest ─► wait for the job's lock ─► check ─► apt, mount, ifup, … ─► HelperResponse
//
// It knows nothing of the pool, and never logs a request, because some have passwords. A job goes on when its caller has gone, and
// can be repeated: the repetition waits for the earlier one, and then does only what is missing. The state is the system's own,
// apart from locks and caches in /run/holdfast-helper, and the time of the last refresh in /var/cache/holdfast-helper.
package helper
