package policy

import (
	"fmt"

	"holdfast/engine/model"
)

// distant returns why Holdfast must not choose node by itself as the second home of a VM that runs on primary, or nothing.
//
// Every write waits for the second home. A host that keeps a recovery copy for another one is there because it is far from it,
// whether or not anybody has stated their sites. An operator may still name such a host, or ask for homes on different sites.
func (v *View) distant(vm model.VMID, node, primary model.NodeID) string {
	if v.Rules.Sites(vm) == model.SiteOther {
		return ""
	}
	if site := v.Rules.Host(node).Site; site != model.NoSite && site == v.Rules.Host(primary).Site {
		return ""
	}
	for i := range v.VMs {
		switch p := &v.VMs[i]; {
		case p.Homes.Has(primary) && p.Elsewhere.Has(node) || p.Homes.Has(node) && p.Elsewhere.Has(primary):
			return fmt.Sprintf("host %d counts as too far from host %d for mirroring, because one of them keeps a recovery copy for the other", node, primary)
		case p.VM == vm && p.FailedOver: // any other host may be one of the site that was lost
			return fmt.Sprintf("host %d: not known to be on the site of host %d", node, primary)
		}
	}
	return ""
}
