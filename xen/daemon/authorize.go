package daemon

import (
	"context"
	"strings"

	"google.golang.org/protobuf/proto"

	"holdfast/engine/model"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
)

// authorized is the service behind the checks that come before an order is even read.
type authorized struct{ service }

// Do keeps a guest's configuration from everybody but administrators. It names disks, kernels, scripts and device
// models that the toolstack opens or runs as root, so whoever can supply one is root on every host. Protect.Config is
// the only field of an order that holds a definition, a path or a device; one that is added needs the same check.
func (a authorized) Do(ctx context.Context, giver api.Giver, r *v1.DoRequest) (*v1.DoResponse, error) {
	protect := r.GetProtect()
	if giver.Role >= api.Admin || protect.GetConfig() == "" {
		return a.service.Do(ctx, giver, r)
	}
	stored, err := a.d.storedConfig(protect.Vm)
	if err != nil {
		return nil, err
	}
	if stored == "" {
		refused := refuse(model.CodeInvalid, giver.Name+" may not add a VM: its configuration gives access to the hosts' disks and programs, so that takes an administrator.",
			"sudo "+api.Command("protect", protect.Vm, protect.Level))
		if protect.Boot {
			refused.Next += " --boot"
		}
		refused.OrderId = r.OrderId
		return refused, nil
	}

	change := describeConfigChange(stored, protect)
	if change != "" && !protect.ConfigIsDefault {
		refused := refuse(model.CodeInvalid, change+" That takes an administrator.", "")
		refused.OrderId = r.OrderId
		return refused, nil
	}

	// The command line sends the file in /etc/xen unasked, and an operator may change the level.
	r = proto.CloneOf(r)
	r.GetProtect().Config = ""
	answer, err := a.service.Do(ctx, giver, r)
	if err == nil && answer.State != v1.DoResponse_REFUSED && change != "" {
		const warning = " Its configuration file was not read: that takes an administrator."
		answer = proto.CloneOf(answer) // the original is kept for whoever asks again
		answer.Text, answer.Warning = answer.Text+warning, strings.TrimSpace(answer.Warning+warning)
	}
	return answer, err
}

// storedConfig returns the configuration of the pool's VM with a name, or nothing. It must not be called in the loop.
func (d *Daemon) storedConfig(vm string) (string, error) {
	var config string
	if err := d.inLoop(func() {
		definition, _ := d.definition(d.findVM(vm))
		config = definition.Config
	}); err != nil {
		return "", err
	}
	return config, nil
}
