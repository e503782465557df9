package guest

import (
	"errors"
	"os"

	"holdfast/engine/model"
	"holdfast/xen/core/events"
	"holdfast/xen/hypervisor"
	"holdfast/xen/vm/guestconfig"
)

// Reset destroys the running guest, and has the engine boot it as if it had rebooted. As with Abort, the engine hears of it only when
// the domain is gone.
func (v *VM) Reset() {
	if i := v.running(); i != nil {
		v.destroy(func() {
			v.worker.Add(func() { v.env.Later(model.Event{Kind: model.EventDied, Gen: i.gen, Flags: model.FlagOn}) })
		})
	}
}

// InsertDisc gives the instance or the twin the disc that the VM's definition names, and returns the channel for the outcome. A twin
// is activated by a later entry of the log than the one that changed the disc, so the worker never resumes it with the previous one.
func (v *VM) InsertDisc() <-chan error {
	var d *domain
	switch {
	case v.instance != nil:
		d = &v.instance.domain
	case v.twin != nil:
		d = v.twin.domain
	}
	done := make(chan error, 1)
	spec, err := v.cfg.Toolstack.Parse(v.definition)
	if err != nil || d == nil || !spec.HVM || len(spec.CDDrives) == 0 {
		done <- err
		return done
	}
	v.worker.Add(func() {
		err := d.changeDisc(guestconfig.LocalDiscs(spec.CDDrives[0].Target, v.cfg.Volumes.Folder()))
		if done <- err; err != nil {
			v.env.Node.Post(func() { v.env.Say(events.DiscNotChanged, events.Reason(err)) })
		}
	})
	return done
}

// changeDisc leaves the drive empty if this host lacks the image, as a boot does. It is for the worker.
func (d *domain) changeDisc(image string) (missing error) {
	if d.Domain == nil { // it could not be created
		return nil
	}
	if image != "" {
		if _, missing = os.Stat(image); missing != nil {
			image = ""
		}
	}
	if err := d.Domain.ChangeDisc(image); err != nil && !errors.Is(err, hypervisor.ErrGone) {
		return err
	}
	return missing
}
