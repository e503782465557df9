package protect

import (
	"context"
	"fmt"
	"sync"

	"google.golang.org/protobuf/proto"

	"holdfast/engine/model"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/core/events"
	"holdfast/xen/ops/manage/runner"
	"holdfast/xen/pool/cluster"
	"holdfast/xen/vm/guestconfig"
)

// inspectProtectGuest is inspectProtect with this host's own configuration file. Nothing but the guest's name comes from the caller.
func (m *Commands) inspectProtectGuest(ctx context.Context, r runner.Request) (runner.Planner, error) {
	guest := r.GetProtectGuest()
	config, unreadable := m.cfg.GuestConfigs.Read(guest.Vm)
	protect := runner.Request{DoRequest: proto.CloneOf(r.DoRequest), Principal: r.Principal}
	protect.Order = &v1.DoRequest_Protect{Protect: &v1.Protect{
		Vm: guest.Vm, Level: guest.Level, Boot: guest.Boot, Second: guest.Second, Config: config, ConfigIsDefault: true,
	}}
	planProtect, err := m.inspectProtectWith(ctx, protect, onFlag(guest)...)
	if err != nil {
		return nil, err
	}
	fromBrowser := api.CallerOf(ctx).Via == api.ViaBrowser
	confidential := fromBrowser && unreadable == nil && quotesConfig(guestconfig.ParseNew(m.cfg.Toolstack, guest.Vm, config))
	return func(runner.Request) (*runner.Plan, error) {
		switch {
		case m.node.FindVM(guest.Vm) != 0: // only its level changes, which needs no file
			if confidential {
				protect.GetProtect().Config = ""
			}
		case unreadable != nil:
			return nil, runner.Refuse(model.CodeUnknownVM, fmt.Sprintf("%q cannot be protected on %s: %v.", guest.Vm, m.node.SelfName(), unreadable), "")
		}
		p, err := planProtect(protect)
		if err != nil && confidential && protect.GetProtect().Config != "" {
			return nil, runner.Refuse(model.CodeInvalid, m.confidentialObstacle(guest.Vm, guest.Level), "")
		}
		return p, err
	}, nil
}

func hostOfGuest(r runner.Request) string { return r.GetProtectGuest().GetOn() }

func onFlag(guest *v1.ProtectGuest) []string {
	if guest.GetOn() == "" {
		return nil
	}
	return []string{"--on", guest.On}
}

func protectGuestLine(r runner.Request) string {
	guest := r.GetProtectGuest()
	words := append([]string{"protect", guest.GetVm(), guest.GetLevel()}, onFlag(guest)...)
	if guest.GetBoot() {
		words = append(words, "--boot")
	}
	return api.Command(words...)
}

const methodHasDomain = "manage.has-domain"

// OthersWithDomain returns the other hosts that say they have a domain with a name. Hosts often have the same configuration files,
// so a guest that looks stopped on one may be running on another. It must not be called in the loop.
func (m *Commands) OthersWithDomain(ctx context.Context, name string) (found model.NodeSet) {
	hosts, _ := runner.InLoop(m.node, func() model.NodeSet { return m.Heard() & m.node.Pool().Members().Hosts }) // none if the daemon ends
	var has [model.MaxNode + 1]bool
	var calls sync.WaitGroup
	for host := range hosts.Without(m.node.Self()).All() {
		calls.Go(func() {
			result, err := cluster.Ask[string, bool](ctx, m.cfg.Cluster, host, methodHasDomain, &name, 0)
			has[host] = err == nil && *result
		})
	}
	calls.Wait()
	for host := range hosts.All() {
		if has[host] {
			found = found.With(host)
		}
	}
	return found
}

func (m *Commands) DescribeSecondInstance(vm string, elsewhere model.NodeSet) string {
	return fmt.Sprintf("%s is running on %s, so it must not be started on %s as well.", vm, events.List(m.node.MemberNames(elsewhere)), m.node.SelfName())
}

func (m *Commands) answerHasDomain(_ context.Context, _ model.NodeID, name *string) (*bool, error) {
	if m.cfg.Hypervisor == nil {
		return new(false), nil
	}
	domain, err := m.cfg.Hypervisor.Find(*name)
	return new(domain != nil), err
}
