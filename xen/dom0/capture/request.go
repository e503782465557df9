package capture

import (
	"context"
	"fmt"
	"time"

	"holdfast/xen/dom0/hypercall"
	"holdfast/xen/dom0/xenstore"
	"holdfast/xen/hypervisor"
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

// offerTime is how long a guest that has not promised to listen gets to acknowledge a request. A checkpoint waits for longer than that.
const offerTime = seenAfter / 2

// OfferPowerOff asks an HVM guest with Xen's drivers to power off, and reports whether it may be acting on that. If not, the caller
// should press its power button. Windows reads the request in a service, which may be missing and ends early in a shutdown. A request
// that stayed would block cooperative checkpoints, so it is withdrawn.
func OfferPowerOff(store *xenstore.Store, d hypercall.Domain) (taken bool, err error) {
	if ignored, err := withdraw(store, d, PowerOff); err != nil || ignored { // since the previous call
		return false, err
	}
	if err := Ask(context.Background(), store, d, PowerOff); err != nil {
		return false, err
	}
	if listens, _ := store.Read(fmt.Sprintf("/local/domain/%d/control/feature-poweroff", d)); listens == "1" {
		return true, nil
	}
	// Linux before 4.8 listens without saying so.
	for until := time.Now().Add(offerTime); time.Now().Before(until); time.Sleep(offerTime / 10) {
		if value, err := store.Read(requests(d)); err != nil || value != PowerOff {
			return err == nil, err
		}
	}
	ignored, err := withdraw(store, d, PowerOff)
	return !ignored && err == nil, err
}

// withdraw removes a request that the guest has not acknowledged, and reports whether there was one.
func withdraw(store *xenstore.Store, d hypercall.Domain, request string) (bool, error) {
	if value, err := store.Read(requests(d)); err != nil || value != request {
		return false, nil
	}
	return true, store.Write(requests(d), "")
}
