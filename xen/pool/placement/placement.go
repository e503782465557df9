package placement

import (
	"time"

	"holdfast/engine/model"
	"holdfast/xen/core/events"
	"holdfast/xen/core/node"
	"holdfast/xen/pool/activity"
	"holdfast/xen/pool/cluster"
	"holdfast/xen/pool/inventory"
	"holdfast/xen/pool/settings"
	"holdfast/xen/vm/guest"
)

// Config is what a Controller needs.
type Config struct {
	Node      *node.Node
	Events    *events.Log
	Cluster   *cluster.Cluster
	Guests    *guest.Host
	Inventory *inventory.Inventory
	Activity  *activity.Tracker
}

// Controller is one member's part in the pool's policies.
type Controller struct {
	cfg  Config
	node *node.Node
	wake chan struct{}

	decoded decodedPolicies
	limits  map[model.VMID]limits // as the engine was told

	waiters map[model.VMID]*waiter
	polling bool // a goroutine asks the hosts for the waiters
}

// New returns a Controller, and registers it with the node, the cluster and the inventory.
func New(cfg Config) *Controller {
	c := &Controller{
		cfg: cfg, node: cfg.Node, wake: make(chan struct{}, 1), limits: map[model.VMID]limits{}, waiters: map[model.VMID]*waiter{},
	}
	cfg.Inventory.OnChange(c.wakeUp)
	cfg.Cluster.OnRequest(c.answerBoots)
	cfg.Node.OnNotice(func(n *model.Notice) {
		if n.Kind == model.NoticeDocument || n.Kind == model.NoticeJoined {
			c.wakeUp()
		}
	})
	return c
}

func (c *Controller) wakeUp() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// Run keeps the log and the engine up to date until the node ends. It is not for the loop.
func (c *Controller) Run() {
	n := c.node
	for {
		if err := c.commitAll(n.Context(), c.nextCommand); err != nil {
			n.Log().Debug("the placement rules are not up to date yet", "reason", err)
		}
		select {
		case <-c.wake:
		case <-time.After(cluster.CheckInterval): // no notice tells of a new leader
		case <-n.Context().Done():
			return
		}
	}
}

// nextCommand returns what this member has to write on its own, or a zero command.
func (c *Controller) nextCommand() model.Command {
	c.updateLimits()
	c.node.SetRehomeAfter(settings.Read(c.node).MoveCopyAfter)
	if !c.node.Decides() {
		return model.Command{}
	}
	if command := c.publish(); command.Kind != 0 || c.node.Leader() != c.node.Self() {
		return command
	}
	return c.nextStatement(Proposal{})
}
