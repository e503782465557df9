package netprobe

import (
	"net/netip"
	"time"

	"holdfast/engine/model"
)

// View is what one host tells another about its networks. It is sent as JSON, so the values of the constants below must not change.
type View struct {
	Key      Key           `json:"key"`
	Round    uint64        `json:"round"` // the newest whose probes have been sent
	Period   time.Duration `json:"period"`
	Networks []NetworkView `json:"networks,omitempty"`
}

// NetworkView is the part of a View about one network.
type NetworkView struct {
	ID   NetworkID `json:"id"`
	NICs []NIC     `json:"nics"`
	// Since is the round after which the host began to send probes to the other one.
	Since uint64 `json:"since"`
	// Trouble says that it holds an inquiry, with this or another partner.
	Trouble bool `json:"trouble,omitempty"`
	// Hears says that a probe of the other host has just arrived.
	Hears      bool        `json:"hears,omitempty"`
	Neighbours []Neighbour `json:"neighbours,omitempty"`
	Evidence   Evidence    `json:"evidence"`
	Verdict    Verdict     `json:"verdict,omitempty"`
	// Members are those of its own bond, and Unheard those of the other host's whose probes do not arrive.
	Members []BondMember `json:"members,omitempty"`
	Unheard []BondMember `json:"unheard,omitempty"`
	// Vary asks for probes from several source addresses, because the usual ones do not reach each of its Members.
	Vary bool `json:"vary,omitempty"`
}

// Evidence is what one partner knows of a network.
type Evidence struct {
	Reception Reception `json:"reception,omitempty"`
	// Proven says that probes have passed both ways before, so the network does not simply block them.
	Proven   bool `json:"proven,omitempty"`
	NoUplink bool `json:"noUplink,omitempty"`
	// NoCarrier says that the host has lost a carrier, and not together with its partners.
	NoCarrier bool      `json:"noCarrier,omitempty"`
	Opinions  []Opinion `json:"opinions,omitempty"`
}

// Reception is how the partner's probes arrive.
type Reception uint8

// The kinds of reception.
const (
	Pending    Reception = iota // too few have arrived, and too few are known to be lost
	Good                        // they arrive
	Lost                        // the last ones were sent, and did not arrive
	Unreliable                  // it has been pending for long
)

// Referee is a third party that both partners try to reach. It has a Neighbour's address, or is a Member.
type Referee struct {
	Neighbour netip.Addr   `json:"neighbour,omitzero"`
	Member    model.NodeID `json:"member,omitempty"`
	// Management says that it is asked over the management network. Its answer then speaks for the uplink, but not for the VLAN.
	Management bool `json:"management,omitempty"`
}

// Opinion says whether a host reaches a referee. There is none while that is open.
type Opinion struct {
	Referee Referee `json:"referee"`
	Reach   Reach   `json:"reach"`
}

// Reach is how a referee has answered.
type Reach uint8

// The kinds of reach.
const (
	Silent   Reach = iota + 1 // it does not answer
	Returned                  // it answers, but only since a short while
	Steady                    // it answers, and has done so since the inquiry began, or for the whole grace period
)
