package daemon

import (
	"cmp"
	"os"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/core/events"
	"holdfast/xen/core/health"
	"holdfast/xen/vm/hostwatch"
)

// watchHost starts the sensors for the member's disks and ports, and the repairs that belong to them.
func (p *parts) watchHost(cfg *Config) {
	if keeper := p.can.PortKeeper; keeper != nil {
		sensor := p.health.Sensor(health.GuestPort, "a check of the bridges")
		ports := hostwatch.Ports{Node: p.node, Events: p.events, Keeper: keeper, Sensor: sensor}
		ports.BufferSensor = p.health.Sensor(health.NetworkBuffer, "a check of the bridges")
		go ports.Run()
	}
	if cfg.InspectMachine && os.Geteuid() == 0 {
		own := cfg.Members[cfg.Engine.ID].Addresses
		addresses := hostwatch.Addresses{Root: "/", Own: own[:], Log: cfg.Log}
		go addresses.Run(p.node.Context())
		for _, link := range []model.Link{model.LinkA1, model.LinkA2} {
			if own[link] != "" {
				go hostwatch.LinkMTU{Node: p.node, Link: link, Log: cfg.Log}.Run()
			}
		}
	}
	model, modelled := cfg.Disks.Devices.(hostwatch.Prober)
	if !cfg.InspectMachine && !modelled && cfg.Hooks.ProbeDisks == 0 {
		return
	}
	tick := func(period time.Duration) bool { return p.node.Tick(cmp.Or(cfg.Hooks.ProbeDisks, period)) }
	watch := func(c health.Component, folder string, copies *hostwatch.Copies) {
		sensor := p.health.Sensor(c, "a write to "+folder)
		disk := hostwatch.Disk{Folder: folder, Sensor: sensor, MaxAge: p.health.MaxAge(c), Tick: tick, Model: model, Copies: copies}
		go disk.Run()
	}
	watch(health.SystemDisk, cfg.State, nil)
	if cfg.Disks.Folder != "" {
		copies := &hostwatch.Copies{
			Place: p.volumes.Place("any"), State: cfg.State, Log: cfg.Log, Fail: p.failCopies,
			Remounted: func(device string) {
				p.node.Post(func() { p.events.Say(events.MountedAgain, "", p.node.SelfName(), device) })
			},
		}
		copies.Load()
		watch(health.CopiesDisk, cfg.Disks.Folder, copies)
	}
}

func (p *parts) failCopies() {
	_ = p.node.Do(func() { // or the daemon ends
		for _, vm := range p.guests.All() {
			if volume := vm.Volume(); volume != nil {
				volume.LoseFileSystem()
			}
		}
	})
}
