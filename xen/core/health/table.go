package health

import (
	"time"

	"holdfast/xen/core/todo"
)

// Component names a row of the table. The names are sent to other members, and are labels of metrics.
type Component string

// The components.
const (
	GuestNetwork      Component = "guest-network"
	GuestPort         Component = "guest-port"
	NetworkBuffer     Component = "network-buffer"
	ReplicationLink   Component = "replication-link"
	Tunnel            Component = "tunnel"
	ManagementNetwork Component = "management-network"
	CopiesDisk        Component = "copies-disk"
	SystemDisk        Component = "system-disk"
	DeviceModel       Component = "device-model"
	Toolstack         Component = "toolstack"
	CPUFeatures       Component = "cpu-features"
)

// Impact says what is no longer redundant while a component has failed.
type Impact uint8

const (
	// OnNothing is for links. Other links take over, and the quorum is judged by who still hears whom.
	OnNothing Impact = iota
	// OnVMs is the VMs that a fault names, or else all that have a copy on the host.
	OnVMs
	// OnVote is like OnVMs, and the pool cannot count on the member's vote either.
	OnVote
)

// Row describes a component.
type Row struct {
	Component Component
	Title     string // as the subject of a sentence, after "the"
	Failed    string // the predicate of that sentence
	Evidence  string // what shows that it works
	// MaxAge is how long a sensor's report counts, before the machine's timeout multiplier. It is 0 if the evidence does not
	// expire, or if the engine judges its age.
	MaxAge   time.Duration
	Impact   Impact
	PerVM    bool // each VM has its own, so to-dos and events name the VM
	Reaction Reaction
	ToDo     *todo.Kind
	Advice   string // unless the fault has its own
}

// Reaction is what happens to a VM of each level when the component fails on its primary.
type Reaction struct{ FT, HA, Restart string }

func atAllLevels(reaction string) Reaction { return Reaction{reaction, reaction, reaction} }

// Table has a row for each component. After a change, "make reference" rewrites the table in docs/concepts.md.
var Table = []Row{
	{
		Component: GuestNetwork, Title: "guest network", Failed: "is down",
		Evidence: "Probes from the other host arrive on each bridge and VLAN",
		MaxAge:   10 * time.Second, Impact: OnVMs,
		Reaction: Reaction{
			FT:      "Traffic is redirected through the secondary",
			HA:      "Traffic is redirected through the secondary",
			Restart: "Unreachable until it is repaired",
		},
		ToDo:   todo.GuestNetworkDown,
		Advice: "Traffic of VMs at levels ha and ft is redirected through the other host, if a replication link works. Check the cable.",
	},
	{
		Component: GuestPort, Title: "guest port", Failed: "is not connected", PerVM: true,
		Evidence: "The guest's NIC is on its bridge, and Open vSwitch answers if it is in use",
		MaxAge:   30 * time.Second, Impact: OnVMs,
		Reaction: atAllLevels("It is attached again when its bridge is recreated"),
		ToDo:     todo.GuestPortDetached,
		Advice:   "It is attached automatically once its bridge is back.",
	},
	{
		Component: NetworkBuffer, Title: "network buffer", Failed: "does not work", PerVM: true,
		Evidence: "Open vSwitch has neither a userspace datapath nor `hw-offload`",
		MaxAge:   30 * time.Second, Impact: OnVMs,
		Reaction: atAllLevels("Keeps running, but cannot fail over"),
		ToDo:     todo.BufferBypassed,
		Advice:   "Then restart Open vSwitch there. Until then, a VM that runs on that host cannot fail over.",
	},
	{
		Component: ReplicationLink, Title: "replication link", Failed: "is down",
		Evidence: "Heartbeats pass both ways",
		Reaction: atAllLevels("Replication uses the other link, or the management network"),
		ToDo:     todo.LinkDown,
		Advice:   "Check the cable.",
	},
	{
		Component: Tunnel, Title: "tunnel", Failed: "does not work",
		Evidence: "A full-size packet passes to the other host through WireGuard, and back",
		MaxAge:   30 * time.Second,
		Reaction: Reaction{
			FT:      "Keeps running, but its traffic cannot be redirected",
			HA:      "Keeps running, but its traffic cannot be redirected",
			Restart: "Does not use it",
		},
		ToDo: todo.TunnelFailed,
		Advice: "The traffic of VMs cannot be redirected after a NIC failure. Firewalls must allow UDP 9474 and its fragments on the replication links, " +
			"and everything on the interface holdfast-wg.",
	},
	{
		Component: ManagementNetwork, Title: "management network", Failed: "is down",
		Evidence: "Heartbeats pass both ways",
		Reaction: atAllLevels("Keeps running; the hosts use their replication links"),
		ToDo:     todo.LinkDown,
		Advice:   "Check the cable.",
	},
	{
		Component: CopiesDisk, Title: "disk for copies", Failed: "does not work",
		Evidence: "A flushed write completes",
		MaxAge:   30 * time.Second, Impact: OnVMs,
		Reaction: Reaction{
			FT:      "Resumes on the secondary",
			HA:      "Uses the secondary's disk",
			Restart: "Boots on the secondary",
		},
		ToDo:   todo.CopiesDiskFailed,
		Advice: "Check the disk and its cable. Resync starts automatically when it works again.",
	},
	{
		Component: SystemDisk, Title: "system disk", Failed: "does not work",
		Evidence: "A flushed write completes",
		MaxAge:   30 * time.Second, Impact: OnVote,
		Reaction: atAllLevels("Keeps running until the daemon cannot write its log; then like a failed daemon"),
		ToDo:     todo.SystemDiskFailed,
		Advice:   "Check the disk, and its free space.",
	},
	{
		Component: DeviceModel, Title: "device model", Failed: "does not work", PerVM: true,
		Evidence: "The QEMU of each guest and twin responds",
		MaxAge:   30 * time.Second, Impact: OnVMs,
		Reaction: Reaction{
			FT:      "Resumes on the secondary",
			HA:      "If QEMU has exited, is restarted, unless it still serves through PV drivers",
			Restart: "If QEMU has exited, is restarted, unless it still serves through PV drivers",
		},
		ToDo:   todo.DeviceModelFailed,
		Advice: "If that lasts, stop the VM and start it again.",
	},
	{
		Component: Toolstack, Title: "toolstack", Failed: "does not work",
		Evidence: "xenstore answers, and once a minute `xl` does",
		MaxAge:   10 * time.Second, Impact: OnVMs,
		Reaction: Reaction{
			FT:      "If xenstore hangs, pauses until a checkpoint times out, then resumes on the secondary or goes on with one copy",
			HA:      "Keeps running",
			Restart: "Keeps running",
		},
		ToDo:   todo.ToolstackFailed,
		Advice: "No VM can start there. Check xenstored and xl, and reboot the host if they do not recover.",
	},
	{
		Component: CPUFeatures, Title: "CPU", Failed: "does not match that of the other host", PerVM: true,
		Evidence: "The secondary has all features that the running guest was given",
		Impact:   OnVMs,
		Reaction: Reaction{
			FT:      "Keeps running and is not migrated; a failover reboots it",
			HA:      "Keeps running, but cannot migrate live to that host",
			Restart: "Keeps running, but cannot migrate live to that host",
		},
		ToDo:   todo.UnfitForFT,
		Advice: "Give both hosts the same microcode and firmware settings.",
	},
}

// Row returns the component's row. One that only a later release knows gets a cautious one.
func (c Component) Row() *Row {
	for i := range Table {
		if Table[i].Component == c {
			return &Table[i]
		}
	}
	return &Row{Component: c, Title: string(c), Failed: "does not work", Impact: OnVMs, ToDo: todo.ComponentFailed}
}
