package support

import (
	"context"
	"encoding/json"
	"fmt"

	"holdfast/engine/model"
	"holdfast/xen/core/node"
)

// The documents that may be in a bundle, by number. The invitations, the settings, the users and the pool's keys are not among them;
// the status has the settings without their secrets. A VM's definition and pending configuration are taken apart instead.
var (
	poolDocuments = map[int]string{
		node.DocumentLeavers: "leavers", node.DocumentStaleDisks: "staleDisks", node.DocumentFailureDetection: "failureDetection",
		node.DocumentPolicies: "policies", node.DocumentMutes: "mutes", node.DocumentLastDrill: "lastDrill",
	}
	memberDocuments = map[int]string{
		node.DocumentMember: "member", node.DocumentUntilBoot: "untilBoot", node.DocumentAlarms: "alarms", node.DocumentInventory: "inventory",
	}
	vmDocuments = map[int]string{
		node.DocumentKeptCopy: "keptCopy", node.DocumentShutdownTime: "shutdownTime", node.DocumentLatencyTarget: "latencyTarget",
		node.DocumentRecovery: "recovery", node.DocumentCheckpointMethod: "checkpointMethod",
	}
)

type object = map[string]any

// poolState returns the engine's state, and the allowed documents beside their owners.
func (c *Collector) poolState(context.Context) ([]byte, error) {
	n, err := c.node.Snapshot()
	if err != nil {
		return nil, err
	}
	state, members, vms := object{}, map[model.NodeID]object{}, map[model.VMID]object{}
	state["leader"], state["voters"], state["quorum"] = n.Leader(), n.MemberNames(n.Voters()), n.Decides()
	for id := range n.Members().All().All() {
		members[id] = object{}
	}
	for _, vm := range n.VMs() {
		definition, _ := n.Definition(vm.VM)
		vms[vm.VM] = object{"name": definition.Name, "state": vm, "disks": definition.Disks, "sharedDisks": definition.Shared}
	}
	for _, d := range n.Documents() {
		owner, allowed := state, poolDocuments
		if d.VM != 0 {
			owner, allowed = vms[d.VM], vmDocuments
		} else if d.Node != model.NoNode {
			owner, allowed = members[d.Node], memberDocuments
		}
		if name := allowed[int(d.Number)]; name != "" && owner != nil && json.Valid([]byte(d.Data)) {
			owner[name] = json.RawMessage(d.Data)
		}
	}
	state["members"], state["vms"] = members, vms
	return json.MarshalIndent(state, "", "  ")
}

func (c *Collector) guestConfigs(context.Context) (text []byte, err error) {
	n, err := c.node.Snapshot()
	if err != nil {
		return nil, err
	}
	for _, vm := range n.VMs() {
		definition, _ := n.Definition(vm.VM)
		text = fmt.Appendf(text, "# %s\n%s\n", definition.Name, c.mask(definition.Config))
		if pending, found := n.PendingConfig(vm.VM); found {
			text = fmt.Appendf(text, "# %s, from its next start\n%s\n", definition.Name, c.mask(pending.Config))
		}
	}
	return text, nil
}

func (c *Collector) mask(config string) string {
	if masked := c.cfg.Toolstack.Mask(config); masked != config {
		return masked
	}
	return c.cfg.Toolstack.Redact(config) // Mask returns a configuration unchanged if it cannot read it
}
