package protect

import (
	"errors"
	"fmt"
	"slices"

	"holdfast/engine/model"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/hypervisor"
	"holdfast/xen/ops/manage/runner"
	"holdfast/xen/vm/guestconfig"
)

func (m *Commands) UnmanagedGuests() (running map[string]bool, err error) {
	if m.cfg.Hypervisor == nil {
		return nil, nil
	}
	running = map[string]bool{}
	files, filesErr := m.cfg.GuestConfigs.Names()
	for _, name := range files {
		running[name] = false
	}
	domains, domainsErr := []string(nil), errors.New("the hypervisor cannot list its domains")
	if lister := m.cfg.Lister; lister != nil {
		domains, domainsErr = lister.Domains()
	}
	if domainsErr != nil {
		return nil, domainsErr // a running guest would look stopped
	}
	for _, name := range domains {
		running[name] = true
	}
	return running, errors.Join(filesErr, m.node.Do(func() {
		for _, c := range m.node.Pool().VMs() {
			delete(running, m.node.VMName(c.VM))
		}
	}))
}

func (m *Commands) DescribeGuest(name string, running bool) *v1.Guest {
	g := &v1.Guest{Name: name, Running: running}
	config, err := m.cfg.GuestConfigs.Read(name)
	if spec, invalid := m.cfg.Toolstack.Parse(hypervisor.Definition{Name: name, Config: config}); err == nil && invalid == nil {
		if !running && spec.Name != "" && spec.Name != name {
			return nil
		}
		g.MemoryBytes, g.Vcpus = spec.MemoryMiB<<20, uint32(spec.VCPUs)
	}
	if err != nil {
		g.Obstacle = fmt.Sprintf("It cannot be protected: %v.", err)
	} else if c, err := m.InspectCandidate(&v1.Protect{Vm: name, Config: config}, model.LevelNone); err == nil && c != nil {
		m.addLevels(g, c)
	}
	if running {
		m.addRunningSize(g)
	}
	return g
}

// addLevels says at which levels a guest can be protected, and why not at the others.
func (m *Commands) addLevels(g *v1.Guest, c *Candidate) {
	confidential := quotesConfig(c.Spec, c.SpecErr) // the list of guests is for viewers too
	for _, level := range []model.Level{model.LevelNone, model.LevelRestart, model.LevelHA, model.LevelFT} {
		if c.SpecErr == nil {
			c.LevelErr = c.Spec.Check(level)
		}
		_ = m.node.Do(func() { // or the daemon ends
			switch err := m.checkCandidate(&runner.Plan{VM: g.Name}, c, true); {
			case err == nil:
				g.Levels = append(g.Levels, level.String())
			case g.Obstacle != "":
			case confidential:
				g.Obstacle = m.confidentialObstacle(g.Name, level.String())
			default:
				answer := m.AnswerOf(err)
				if g.Obstacle = answer.Text; c.autostart != "" && answer.Next != "" {
					g.Obstacle += " On " + m.node.SelfName() + ": " + answer.Next
				}
			}
		})
	}
}

// quotesConfig reports whether the refusal of a parsed configuration would quote it. It may hold passwords.
func quotesConfig(spec *guestconfig.Spec, err error) bool {
	return err != nil || slices.ContainsFunc(spec.Disks, func(d guestconfig.Disk) bool { return d.Unavailable != nil })
}

// confidentialObstacle stands in for such a refusal.
func (m *Commands) confidentialObstacle(guest, level string) string {
	return "Its configuration cannot be used. An administrator gets the reason with: " +
		api.Command("protect", guest, level, "--on", m.node.SelfName(), "--boot", "--dry-run")
}

// addRunningSize gives a guest the memory and vCPUs of its domain, where its configuration has not said.
func (m *Commands) addRunningSize(g *v1.Guest) {
	if g.MemoryBytes != 0 && g.Vcpus != 0 {
		return
	}
	domain, err := m.cfg.Hypervisor.Find(g.Name)
	if err != nil || domain == nil {
		return
	}
	traits, _ := domain.Traits() // with an error, it has what could be read
	if g.MemoryBytes == 0 {
		g.MemoryBytes = traits.Memory
	}
	if g.Vcpus == 0 && traits.Hardware != nil {
		g.Vcpus = uint32(traits.Hardware.VCPUs)
	}
}
