package daemon

import (
	"holdfast/xen/observe/doctor"
	"holdfast/xen/observe/support"
)

// diagnostics is the API's service Diagnostics.
type diagnostics struct {
	*doctor.Checker
	*support.Collector
}

// machineRoot is like SystemRoot, which a witness does not have.
func (cfg *Config) machineRoot() string {
	if cfg.InspectMachine {
		return "/"
	}
	return cfg.SystemRoot
}

func (p *parts) openDiagnostics(cfg *Config) {
	var system doctor.System
	if cfg.InspectMachine {
		system = doctor.Linux()
	}
	p.diagnostics.Checker = doctor.New(doctor.Config{
		Node: p.node, Cluster: p.cluster, Inventory: p.inventory, Placement: p.placement, Budget: p.budget, Status: p.status.Status,
		Alerts: p.notifier.Report, System: system, Clock: cfg.Clock, State: cfg.State, Copies: cfg.Disks.Folder, Patience: cfg.patience(),
		Qualification: p.qualify.Last,
	})
	p.diagnostics.Collector = support.New(support.Config{
		Node: p.node, Events: p.events, Cluster: p.cluster, Toolstack: p.toolstack, Status: p.status.Status, Metrics: p.status.Metrics,
		Name: p.node.SelfName(), Version: cfg.Version, ConfigFile: cfg.ConfigFile, Commands: cfg.InspectMachine, Patience: cfg.patience(),
		Doctor: p.diagnostics.Check,
	})
}
