package operate

import (
	"context"
	"time"

	"connectrpc.com/connect"

	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
)

// typing is how long somebody who pressed the tabulator key waits.
const typing = time.Second

// Names returns those of the pool's VMs and of its members. Without an answer there are none.
func Names() (vms, members []string) {
	ctx, cancel := context.WithTimeout(context.Background(), typing)
	defer cancel()
	client, t := api.Dial(api.Socket), &Terminal{}
	if l, _ := readLogin(t.loginFile()); l != nil {
		client, _ = l.dial(t, "") // a log-in has members
	}
	r, err := client.Status(ctx, connect.NewRequest(&v1.StatusRequest{}))
	if err != nil {
		return nil, nil
	}
	for _, vm := range r.Msg.GetVms() {
		vms = append(vms, vm.GetName())
	}
	for _, m := range r.Msg.GetMembers() {
		members = append(members, m.GetName())
	}
	return vms, members
}
