package runner

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"holdfast/engine/model"
	"holdfast/xen/pool/cluster"
)

const MethodDisc = "manage.disc"

// InspectDisc returns why each of some hosts could not give a guest the image that the first one has. It must not be called in the loop.
func (m *Core) InspectDisc(ctx context.Context, path string, first model.NodeID, hosts model.NodeSet) map[model.NodeID]string {
	if path == "" {
		return nil
	}
	var fingerprints [model.MaxNode + 1]*string
	var failures [model.MaxNode + 1]error
	var calls sync.WaitGroup
	for host := range hosts.All() {
		calls.Go(func() {
			fingerprints[host], failures[host] = cluster.Ask[string, string](ctx, m.cfg.Cluster, host, MethodDisc, &path, 0)
		})
	}
	calls.Wait()
	objections := map[model.NodeID]string{}
	for host := range hosts.All() {
		switch err := failures[host]; {
		case errors.As(err, new(cluster.MethodError)):
			objections[host] = err.Error()
		case err != nil:
			objections[host] = "it did not say whether it has " + path
		case fingerprints[first] != nil && *fingerprints[host] != *fingerprints[first]:
			objections[host] = path + " is another image there, or an incomplete copy"
		}
	}
	return objections
}

func (m *Core) RefuseDisc(host model.NodeID, why string) error {
	return Inadmissible(fmt.Errorf("%s cannot use the disc: %s", m.node.MemberName(host), why))
}

// HostOfRunning returns the host of the VM that a command is about, or "" if that is off or does not exist.
func (m *Core) HostOfRunning(r Request) string {
	if c := m.node.Pool().VM(m.node.FindVM(r.Argument("vm"))); c.Gen != 0 && !c.Off {
		return m.node.MemberName(c.Primary)
	}
	return ""
}
