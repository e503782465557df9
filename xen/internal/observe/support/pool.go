package support

import (
	"context"
	"encoding/json"
	"fmt"

	"holdfast/engine/model"
	"holdfast/xen/internal/core/node"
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
	n := c.node
	state, members, vms := object{}, map[model.NodeID]object{}, map[model.VMID]object{}
	err := n.Do(func() {
		state["leader"], state["voters"], state["quorum"] = n.Leader(), n.MemberNames(n.Voters()), n.Decides()
		for id := range n.Pool().Members().All().All() {
			members[id] = object{}
		}
		for _, vm := range n.Pool().VMs() {
			definition, _ := n.Definition(vm.VM)
			vms[vm.VM] = object{"name": definition.Name, "state": vm, "disks": definition.Disks, "sharedDisks": definition.Shared}
		}
		for _, d := range n.Pool().Documents() {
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
	})
	if err != nil {
		return nil, err
	}
	state["members"], state["vms"] = members, vms
	return json.MarshalIndent(state, "", "  ")
}

func (c *Collector) guestConfigs(context.Context) (text []byte, err error) {
	type config struct{ title, text string }
	var configs []config
	err = c.node.Do(func() {
		for _, vm := range c.node.Pool().VMs() {
			definition, _ := c.node.Definition(vm.VM)
			configs = append(configs, config{definition.Name, definition.Config})
			if pending, found := c.node.PendingConfig(vm.VM); found {
				configs = append(configs, config{definition.Name + ", from its next start", pending.Config})
			}
		}
	})
	for _, one := range configs {
		text = fmt.Appendf(text, "# %s\n%s\n", one.title, c.mask(one.text))
	}
	return text, err
}

func (c *Collector) mask(config string) string {
	if masked := c.cfg.Toolstack.Mask(config); masked != config {
		return masked
	}
	return c.cfg.Toolstack.Redact(config) // Mask returns a configuration unchanged if it cannot read it
}
