package transparent

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"

	"holdfast/xen/dom0/hypercall"
	"holdfast/xen/hypervisor/state"
)

var order = binary.LittleEndian

// setup is what a guest has arranged with the hypervisor and its backends. It rarely changes. Addresses are guest-physical.
type setup struct {
	SharedInfo state.Frame `json:"sharedInfo"`
	// Callback is HVM_PARAM_CALLBACK_IRQ. With Upcall, each vCPU is interrupted through its local APIC instead.
	Callback    uint64           `json:"callback"`
	Upcall      bool             `json:"upcall,omitempty"`
	VCPUs       []vcpu           `json:"vcpus"`
	EventArray  []state.Frame    `json:"eventArray"`
	Ports       []hypercall.Port `json:"ports"`
	PIRQs       []pirq           `json:"pirqs,omitempty"`
	StorePort   uint32           `json:"storePort"`
	ConsolePort uint32           `json:"consolePort"`
	GrantTable  []state.Frame    `json:"grantTable"`
	Devices     []device         `json:"devices,omitempty"`
	Watches     []watch          `json:"watches,omitempty"`
	Clock       clock            `json:"clock"`
	Watchdog    uint32           `json:"watchdog,omitempty"` // the number of its timer; 0: none
}

// vcpu is what the guest has registered for a vCPU that is online, or has been.
type vcpu struct {
	ID      uint32      `json:"id"`
	Info    uint64      `json:"info"`    // struct vcpu_info
	Control state.Frame `json:"control"` // struct evtchn_fifo_control_block
	// RunstateArea is the virtual address of its struct vcpu_runstate_info, and Runstate has the address of each word.
	RunstateArea uint64                `json:"runstateArea"`
	Runstate     [runstateWords]uint64 `json:"runstate"`
	// OldRunstate are the words that the kernel adds to Xen's four times, for its earlier domains.
	OldRunstate [runstates]uint64 `json:"oldRunstate"`
}

// device is a frontend that is connected.
type device struct {
	Name  string            `json:"name"`  // such as vif/0
	Nodes map[string]string `json:"nodes"` // below its xenstore directory, but for those that name its backend, and its state
	// BackendPath and WatchPath are where the kernel keeps the xenstore path of the backend, and that of the backend's state.
	BackendPath uint64 `json:"backendPath"`
	WatchPath   uint64 `json:"watchPath"`
}

// watch is one that the guest has in xenstore.
type watch struct {
	Path  string `json:"path"`
	Token string `json:"token"`
}

// checkpoint is state.Machine.Transparent. It is encoded as a version, the two console indices and the length of the setup, of 4 bytes each,
// then the setup as JSON, and then the grant table.
type checkpoint struct {
	consoleIn, consoleOut uint32 // how far the guest has read and written
	setup                 []byte
	grants                []byte
}

const (
	formatVersion = 1
	headerBytes   = 16
)

var errDamaged = errors.New("the description of the guest's devices and event channels is damaged")

func (c *checkpoint) encode() []byte {
	b := make([]byte, 0, headerBytes+len(c.setup)+len(c.grants))
	for _, word := range [...]uint32{formatVersion, c.consoleIn, c.consoleOut, uint32(len(c.setup))} {
		b = order.AppendUint32(b, word)
	}
	return append(append(b, c.setup...), c.grants...)
}

func decodeCheckpoint(b []byte) (checkpoint, error) {
	if len(b) < headerBytes {
		return checkpoint{}, errDamaged
	}
	if version := order.Uint32(b); version != formatVersion {
		return checkpoint{}, fmt.Errorf("its format is %d, of a later release", version)
	}
	size, rest := uint64(order.Uint32(b[12:])), b[headerBytes:]
	if size > uint64(len(rest)) {
		return checkpoint{}, errDamaged
	}
	return checkpoint{consoleIn: order.Uint32(b[4:]), consoleOut: order.Uint32(b[8:]), setup: rest[:size], grants: rest[size:]}, nil
}

// decodeSetup also checks what the twin relies on. Addresses need no check: they are looked up in the twin's own memory.
func decodeSetup(b []byte) (*setup, error) {
	var s setup
	if err := json.Unmarshal(b, &s); err != nil {
		return nil, fmt.Errorf("%w: %w", errDamaged, err)
	}
	if len(s.VCPUs) == 0 || len(s.VCPUs) > mostVCPUs || len(s.PIRQs) > mostIRQs || s.VCPUs[0].ID != 0 || len(s.EventArray) > mostEventPages {
		return nil, errDamaged
	}
	if s.Watchdog > watchdogTimers {
		return nil, errDamaged
	}
	last := uint32(0)
	for _, p := range s.Ports {
		if p.Number <= last || int(p.Number) >= len(s.EventArray)*eventsPerPage {
			return nil, errDamaged
		}
		last = p.Number
	}
	for _, d := range s.Devices {
		if !d.valid() {
			return nil, errDamaged
		}
	}
	return &s, nil
}
