package machines

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"holdfast/engine/model"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/core/node"
	"holdfast/xen/member/cabling"
	"holdfast/xen/ops/upgrade"
)

// PlanLink plans a replication link between some NICs, by host. A daemon reads its addresses at its start, so a rollout restarts them.
func (s *Service) PlanLink(ctx context.Context, author, name string, nics map[model.NodeID]string) (*Job, error) {
	link, known := map[string]model.Link{"a1": model.LinkA1, "a2": model.LinkA2}[name]
	switch {
	case !known:
		return nil, upgrade.Refuse(model.CodeInvalid, "", "There is no replication link %q. Use a1 or a2.", name)
	case len(nics) < 2:
		return nil, upgrade.Refuse(model.CodeInvalid, "", "A link needs a NIC on each of at least two hosts.")
	}
	pool, err := s.node.Snapshot()
	if err != nil {
		return nil, err
	}
	hosts := model.Nodes(slices.Collect(maps.Keys(nics))...)
	job, err := s.planRollout(ctx, record{Work: restart, Author: author}, hosts)
	if err != nil {
		return nil, err
	}
	addresses, err := s.chooseAddresses(ctx, pool, link, hosts)
	if err != nil {
		return nil, err
	}
	var ends []*Job
	var preview string
	for id := range hosts.All() {
		end := &v1.HelperRequest_Link{Name: name, Nic: nics[id], Address: addresses[id].String()}
		planned, err := s.plan(ctx, Target{id, pool.MemberName(id)}, "", &v1.HelperRequest{Job: &v1.HelperRequest_AddLink{AddLink: end}})
		if err != nil {
			return nil, err
		}
		ends = append(ends, planned)
		preview += fmt.Sprintf("%s of %s gets the address %s. ", end.Nic, pool.MemberName(id), end.Address)
	}
	restartDaemons := job.Run
	job.Action, job.Preview = "add the replication link "+name, preview+job.Preview
	job.Run = func(ctx context.Context, setPercent func(uint32)) (text string, err error) {
		for i, step := range ends {
			if _, err = step.Run(ctx, setPercent); err != nil && i == 0 {
				return "", err
			} else if err != nil {
				return "", incompleteLink(name, err)
			}
		}
		if text, err = restartDaemons(ctx, setPercent); err != nil {
			return "", incompleteLink(name, err)
		}
		return text, nil
	}
	return job, nil
}

// incompleteLink does not wrap its cause, which may be a refusal although something was changed.
func incompleteLink(name string, cause error) error {
	return fmt.Errorf("link %s is only partly set up, so repeat the command. %s", name, cause.Error())
}

// chooseAddresses gives each host an address on a link. Where the link exists, its subnet and its addresses stay.
func (s *Service) chooseAddresses(ctx context.Context, pool *node.Snapshot, link model.Link, hosts model.NodeSet) (map[model.NodeID]netip.Prefix, error) {
	var networks []netip.Prefix
	for _, a := range s.askAll(ctx, pool, pool.Members().Hosts, describeJob(), describeTimeout) {
		if a.err != nil && hosts.Has(a.id) {
			return nil, Target{a.id, a.name}.refusal(a.err)
		}
		for _, text := range a.GetMachine().GetNetworks() {
			if network, err := netip.ParsePrefix(text); err == nil {
				networks = append(networks, network)
			}
		}
	}
	subnet, err := cabling.FreeSubnet(cabling.Ranges, networks)
	existing := map[model.NodeID]netip.Addr{}
	for id := range pool.Members().Hosts.All() {
		address, invalid := netip.ParseAddrPort(pool.Member(id).Addresses[link])
		if invalid != nil {
			continue
		}
		existing[id] = address.Addr()
		if subnet, err = subnetOf(address.Addr(), networks); err != nil {
			break
		}
	}
	addresses := map[model.NodeID]netip.Prefix{}
	for id := range hosts.All() {
		if address, has := existing[id]; has {
			addresses[id] = netip.PrefixFrom(address, subnet.Bits())
		} else if err == nil {
			addresses[id], err = cabling.FreeAddress(subnet, slices.Collect(maps.Values(existing)))
			existing[id] = addresses[id].Addr()
		}
	}
	if err != nil {
		return nil, upgrade.Refuse(model.CodeInvalid, "holdfast address", "The link gets no addresses, because %v.", err)
	}
	return addresses, nil
}

// subnetOf returns the smallest network that has an address.
func subnetOf(address netip.Addr, networks []netip.Prefix) (subnet netip.Prefix, err error) {
	for _, network := range networks {
		if network.Contains(address) && network.Bits() > subnet.Bits() {
			subnet = network
		}
	}
	if !subnet.IsValid() {
		err = fmt.Errorf("no host is in the subnet of its address %s", address)
	}
	return subnet, err
}
