package moves

import (
	"context"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/ops/manage/runner"
)

// dropTwinsTimeout allows for a twin that the toolstack has only just begun to create.
const dropTwinsTimeout = 3 * time.Minute

// planDropTwins plans the last step before this host shuts down. It is a command of its own because it follows the shutdown of the
// guests that could not move, and is also needed by a host that was in maintenance already.
func (m *Commands) planDropTwins(r runner.Request) (*runner.Plan, error) {
	const command = "holdfast maintain --until-boot"
	self := m.node.SelfName()
	if r.GetDropTwins().GetMember() != self {
		return nil, runner.Refuse(model.CodeInvalid, self+" can remove only its own twins.", "")
	}
	p := &runner.Plan{
		Local: true, Unconditional: true, Member: self, Command: command,
		Action: "remove the twins from " + self, Result: self + " has no twins, and is ready to shut down.",
		Impact: "VMs with a copy on " + self + " have only one until it has booted or is resumed.",
	}
	p.Prepare = func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, dropTwinsTimeout)
		defer cancel()
		if err := m.cfg.Guests.DropTwins(ctx, false); err != nil {
			return runner.AnswerError{Answer: runner.Incomplete(p, runner.Capitalize(err.Error())+".")}
		}
		return nil
	}
	switch {
	case m.cfg.Power.GoingDown(): // nobody counts on the twin of a VM that is off
		return p, nil
	case !m.node.Members().Maintenance.Has(m.node.Self()):
		return nil, runner.Refuse(model.CodeUnavailable, self+" is not in maintenance, so it keeps its twins.", command).Permanent()
	}
	for _, v := range m.cfg.Guests.All() {
		c := m.node.Pool().VM(v.ID())
		if v.State().Running && c.Primary == m.node.Self() && !c.Off {
			return nil, runner.Refuse(model.CodeRunning, self+" still runs "+m.node.VMName(v.ID())+", so it keeps its twins.", command)
		}
	}
	p.Begin = func(done func(error)) {
		m.cfg.Guests.SetDeparting(true)
		done(nil)
	}
	return p, nil
}
