package capture

import (
	"context"
	"fmt"
	"time"

	"holdfast/xen/hypercall"
	"holdfast/xen/hypervisor"
	"holdfast/xen/xenstore"
)

// The requests that guests with Xen's drivers know.
const (
	suspend  = "suspend"
	Reboot   = "reboot"
	PowerOff = "poweroff"
)

// requests is the path at which a guest is asked for something.
func requests(d hypercall.Domain) string { return fmt.Sprintf("/local/domain/%d/control/shutdown", d) }

// seenAfter is how long another request may wait for the guest. One that it does not know stays for ever.
const seenAfter = time.Second

// Ask asks a guest with Xen's drivers for something. There is room for one request, so the guest has to see another one first. If it has just gone on after a
// checkpoint, that takes a while. If it is still booting it takes longer: then a request to end stays, and no suspension takes its place.
func Ask(ctx context.Context, store *xenstore.Store, d hypercall.Domain, request string) error {
	path, value := requests(d), ""
	for until := time.Now().Add(seenAfter); ctx.Err() == nil; time.Sleep(oftenLooks.last) {
		var err error
		if value, err = store.Read(path); err != nil || value == "" || value == request || time.Now().After(until) {
			break
		}
	}
	if request == suspend && (value == PowerOff || value == Reboot) {
		return fmt.Errorf("domain %d: %w: it has not acknowledged the request %q yet", d, hypervisor.ErrStands, value)
	}
	return store.Write(path, request)
}
