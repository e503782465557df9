package dom0

import (
	"context"
	"errors"
	"fmt"

	"holdfast/xen/dom0/devicemodel"
	"holdfast/xen/dom0/hypercall"
	"holdfast/xen/hypervisor/xlcfg"
)

// twinConfig returns the configuration of the second copy of a guest. It is the guest's own, with what makes a device model wait for a
// state instead of starting its computer.
func twinConfig(config string) (string, error) {
	config, err := withQEMUOptions(config, devicemodel.Waiting())
	// Xen ignores the clock's offset in a checkpoint if the domain has one (rtc_load). Only that of an HVM guest has the clock.
	if c, _ := xlcfg.Parse(config); c.HVM() {
		config += "localtime = 0\nrtc_timeoffset = 0\n"
	}
	return config, err
}

// createTwin has the toolstack make a twin. It waits until the device model runs, which one that waits for a state does not: that it is ready
// is told in its place.
func (h *Dom0) createTwin(ctx context.Context, name, file string) (hypercall.Domain, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	models := make(chan struct{}, 1)
	end, err := h.store.Watch(deviceModels, func(string) {
		select {
		case models <- struct{}{}:
		default:
		}
	})
	if err != nil {
		return 0, err
	}
	told := make(chan error, 1)
	go func() {
		err := h.tellReady(ctx, name, models)
		if err != nil {
			cancel(err) // the toolstack would wait in vain
		}
		told <- err
	}()
	d, err := h.tools.Create(ctx, name, file)
	cancel(nil)
	if problem := <-told; err != nil {
		err = errors.Join(problem, err)
	}
	return d, errors.Join(err, end())
}

// deviceModels is where device models tell the toolstack how they are, each below the number of its domain.
const deviceModels = "/local/domain/0/device-model"

// tellReady waits for the device model of a domain that is being made, and tells the toolstack that it runs. models
// gets word when there may be another one.
func (h *Dom0) tellReady(ctx context.Context, name string, models <-chan struct{}) error {
	for {
		select {
		case <-models:
		case <-ctx.Done():
			return nil // it has none
		}
		d, found, err := h.tools.Find(name)
		if err != nil {
			return err
		}
		if !found {
			continue
		}
		if info, err := h.xen.Info(d); err != nil || !info.Emulated {
			return err
		}
		if err := devicemodel.Await(ctx, d); err != nil {
			if ctx.Err() != nil {
				return nil // the toolstack is done, and says why
			}
			return err
		}
		return h.store.Write(fmt.Sprintf("%s/%d/state", deviceModels, d), "running")
	}
}
