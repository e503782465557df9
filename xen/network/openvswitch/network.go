package openvswitch

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// NoTag is the Tag of a port without one. A tag of 0 is different: that port carries only untagged frames.
const NoTag = -1

// maxTag is the highest number that the columns tag and trunks take.
const maxTag = 4095

// Network is a bridge, and the VLANs that a port has on it. A port with a tag carries that VLAN untagged. Any other carries its
// trunks tagged, or all VLANs if it has none.
type Network struct {
	Bridge string
	Tag    int
	Trunks []int // sorted
}

// notation is that of bridge= in xl-network-configuration(5): BRIDGE[.TAG][:TRUNK[:TRUNK…]].
var notation = regexp.MustCompile(`^([^.:]+)(?:\.([0-9]+))?((?::[0-9]+)*)$`)

// ValidNetwork reports whether a text has that notation, with VLANs that can exist.
func ValidNetwork(text string) bool {
	_, valid := parseNetwork(text)
	return valid
}

func parseNetwork(text string) (n Network, valid bool) {
	match := notation.FindStringSubmatch(text)
	if match == nil {
		return Network{}, false
	}
	n, valid = Network{Bridge: match[1], Tag: NoTag}, true
	number := func(digits string) int {
		id, err := strconv.Atoi(digits)
		valid = valid && err == nil && id <= maxTag
		return id
	}
	if match[2] != "" {
		n.Tag = number(match[2])
	}
	for _, trunk := range strings.Split(match[3], ":")[1:] {
		n.Trunks = append(n.Trunks, number(trunk))
	}
	slices.Sort(n.Trunks)
	n.Trunks = slices.Compact(n.Trunks)
	return n, valid
}

// String returns the network in xl's notation. Equal networks have equal strings.
func (n Network) String() string {
	text := n.Bridge
	if n.Tag != NoTag {
		text += "." + strconv.Itoa(n.Tag)
	}
	if len(n.Trunks) > 0 {
		text += ":" + join(n.Trunks, ":")
	}
	return text
}

// VLANs returns those that a port in the network carries, or only NoTag if it carries all.
func (n Network) VLANs() []int {
	if n.Tag == NoTag && len(n.Trunks) > 0 {
		return n.Trunks
	}
	return []int{n.Tag}
}
