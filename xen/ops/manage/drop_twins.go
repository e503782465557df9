package manage

import (
	"context"
	"time"

	"holdfast/engine/model"
)

// dropTwinsTimeout allows for a twin that the toolstack has only just begun to create.
const dropTwinsTimeout = 3 * time.Minute

// planDropTwins plans the last step before this host shuts down. It is a command of its own because it follows the shutdown of the
// guests that could not move, and is also needed by a host that was in maintenance already.
func (m *moveCommands) planDropTwins(r request) (*plan, error) {
	const command = "holdfast maintain --until-boot"
	self := m.node.SelfName()
	if r.GetDropTwins().GetMember() != self {
		return nil, refuse(model.CodeInvalid, self+" can remove only its own twins.", "")
	}
	p := &plan{
		local: true, unconditional: true, member: self, command: command,
		action: "remove the twins from " + self, result: self + " has no twins, and is ready to shut down.",
		impact: "VMs with a copy on " + self + " have only one until it has booted or is resumed.",
	}
	p.prepare = func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, dropTwinsTimeout)
		defer cancel()
		if err := m.cfg.Guests.DropTwins(ctx, false); err != nil {
			return answerError{incomplete(p, capitalize(err.Error())+".")}
		}
		return nil
	}
	switch {
	case m.cfg.Power.GoingDown(): // nobody counts on the twin of a VM that is off
		return p, nil
	case !m.node.Members().Maintenance.Has(m.node.Self()):
		return nil, refuse(model.CodeUnavailable, self+" is not in maintenance, so it keeps its twins.", command).permanent()
	}
	for _, v := range m.cfg.Guests.All() {
		c := m.node.Pool().VM(v.ID())
		if v.State().Running && c.Primary == m.node.Self() && !c.Off {
			return nil, refuse(model.CodeRunning, self+" still runs "+m.node.VMName(v.ID())+", so it keeps its twins.", command)
		}
	}
	p.begin = func(done func(error)) {
		m.cfg.Guests.SetDeparting(true)
		done(nil)
	}
	return p, nil
}
