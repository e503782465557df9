// Package vlan describes the VLANs of a bridge port, in the notation of the NIC option vlan= in
// xl-network-configuration(5):
//
//	10             VLAN 10, untagged
//	10p/20-29      VLAN 10 untagged, and 20 to 29 tagged
//	10p/100+10x2   VLAN 10 untagged, and 100, 110 and 120 tagged
package vlan

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// maxID is the highest VLAN ID of IEEE 802.1Q. The lowest is 1.
const maxID = 4094

// Member is a port's membership in one VLAN.
type Member struct {
	ID       uint16
	PVID     bool // untagged frames that enter the bridge by the port belong to this VLAN
	Untagged bool // frames of this VLAN leave the bridge by the port without a tag
}

// Set is all memberships of a port, sorted by ID.
type Set []Member

// Access returns the set of a port that carries one VLAN, untagged.
func Access(id uint16) Set { return Set{{ID: id, PVID: true, Untagged: true}} }

// Find returns the membership in a VLAN.
func (s Set) Find(id uint16) (m Member, found bool) {
	if i, found := slices.BinarySearchFunc(s, id, func(m Member, id uint16) int { return cmp.Compare(m.ID, id) }); found {
		return s[i], true
	}
	return Member{}, false
}

// PVID returns the VLAN of untagged frames, or 0 if the port drops them.
func (s Set) PVID() uint16 {
	if i := slices.IndexFunc(s, func(m Member) bool { return m.PVID }); i >= 0 {
		return s[i].ID
	}
	return 0
}

// Ranges splits the set into runs of consecutive IDs with equal flags.
func (s Set) Ranges() (ranges []Set) {
	for len(s) > 0 {
		n := 1
		for n < len(s) && s[n] == (Member{ID: s[n-1].ID + 1, PVID: s[0].PVID, Untagged: s[0].Untagged}) {
			n++
		}
		ranges, s = append(ranges, s[:n]), s[n:]
	}
	return ranges
}

// String returns the set in xl's notation. That has no form for a set without an untagged PVID; see Expressible.
func (s Set) String() string {
	var terms []string
	for _, run := range s.Ranges() {
		term := strconv.Itoa(int(run[0].ID))
		if len(run) > 1 {
			term += "-" + strconv.Itoa(int(run[len(run)-1].ID))
		}
		switch {
		case run[0].PVID && len(s) > 1:
			term += "p"
		case run[0].Untagged && !run[0].PVID:
			term += "u"
		}
		terms = append(terms, term)
	}
	return strings.Join(terms, "/")
}

// Expressible reports whether Parse returns the same set for its String.
func (s Set) Expressible() bool {
	m, _ := s.Find(s.PVID())
	return m.Untagged
}

var term = regexp.MustCompile(`^([0-9]{1,4})(?:-([0-9]{1,4})|\+([0-9]{1,4})x([0-9]{1,4}))?([pu]?)$`)

// Parse reads xl's notation. An empty text is an empty set.
func Parse(text string) (Set, error) {
	if text == "" {
		return nil, nil
	}
	members, pvids := map[uint16]Member{}, 0
	for part := range strings.SplitSeq(text, "/") {
		match := term.FindStringSubmatch(part)
		if match == nil {
			return nil, fmt.Errorf("vlan=%s: %q is none of 10, 10p, 10u, 10-19 and 10+5x3", text, part)
		}
		first, last, step := number(match[1]), number(cmp.Or(match[2], match[1])), number(cmp.Or(match[3], "1"))
		last += step * number(match[4])
		if first < 1 || last < first || last > maxID || step < 1 {
			return nil, fmt.Errorf("vlan=%s: the IDs of %s must rise, within 1 to %d", text, part, maxID)
		}
		pvid := match[5] == "p" || part == text && first == last
		for id := first; id <= last; id += step {
			if _, twice := members[uint16(id)]; twice {
				return nil, fmt.Errorf("vlan=%s has VLAN %d twice", text, id)
			}
			members[uint16(id)] = Member{ID: uint16(id), PVID: pvid, Untagged: pvid || match[5] == "u"}
			if pvid {
				pvids++
			}
		}
	}
	if pvids != 1 {
		return nil, fmt.Errorf("vlan=%s must mark exactly one VLAN with p, for untagged frames", text)
	}
	return slices.SortedFunc(maps.Values(members), func(a, b Member) int { return cmp.Compare(a.ID, b.ID) }), nil
}

// number reads digits that term has matched; none are 0.
func number(digits string) int {
	n, _ := strconv.Atoi(digits)
	return n
}
