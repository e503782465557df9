package cluster

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"holdfast/engine/model"
	"holdfast/xen/core/node"
)

// A reinstalled host is a new member, with a new key and number, and one of two hosts cannot leave before its successor has joined.
// So the successor can have the old name only if the old member gives it up first.

// IsReplacedName reports whether other is what FreeName makes of name.
func IsReplacedName(other, name string) bool {
	number, found := strings.CutPrefix(other, name+node.ReplacedInfix)
	_, err := strconv.ParseUint(number, 10, 8)
	return found && err == nil
}

// FreeName renames a host that no member reaches, and returns its new name. It changes nothing else, so the host may still return.
// It is not for the loop.
func (c *Cluster) FreeName(ctx context.Context, name string) (renamed string, err error) {
	n := c.node
	err = n.Rewrite(ctx, func() (model.Command, error) {
		id := n.FindMember(name)
		key := model.DocumentKey{Node: id, Number: node.DocumentMember}
		var stored node.MemberDocument
		if !n.Pool().Members().Hosts.Has(id) || !n.Read(key, &stored) {
			return model.Command{}, RefusedError(fmt.Sprintf("the pool has no host named %q to replace", name))
		}
		if _, reached := n.Reach(); reached.Has(id) {
			return model.Command{}, RefusedError(fmt.Sprintf("the host %s is running, so no other machine can take its name", name))
		}
		renamed = node.ReplacedName(name, id)
		stored.Name = renamed
		return n.Write(key, stored), c.checkName(renamed)
	})
	return renamed, err
}
