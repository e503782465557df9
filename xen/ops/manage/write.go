package manage

import (
	"errors"

	"holdfast/engine/model"
	"holdfast/engine/pool"
)

// write returns the command that changes one document, as the pool has it now. It runs in the loop, and again whenever another command
// has changed the document first.
type write func() (model.Command, error)

// replace returns the write of a whole document of the pool or of a plan's VM. Of two commands at the same time, the later one wins.
func (m *core) replace(p *plan, key model.DocumentKey, document any) write {
	return func() (model.Command, error) {
		if key.VM != 0 && m.node.FindVM(p.vm) != key.VM {
			return model.Command{}, errors.New("the pool no longer has the VM " + p.vm)
		}
		return m.node.Write(key, document), nil
	}
}

// overwrite has a plan replace one document.
func (m *core) overwrite(r request, p *plan, key model.DocumentKey, document any) error {
	return m.rewrite(r, p, m.replace(p, key, document))
}

// rewrite has a plan make some writes in one entry of the log, so that all of them happen or none.
func (m *core) rewrite(r request, p *plan, writes ...write) (err error) {
	if r.UntilBoot {
		return refuse(model.CodeInvalid, "A setting cannot be limited to the next boot.", "")
	}
	if p.engineCommand, err = together(writes); err != nil {
		return refuse(model.CodeInvalid, capitalize(err.Error())+".", "")
	}
	p.unconditional = true
	p.renew = func(command *model.Command) bool {
		next, err := together(writes)
		if err != nil || next.Revision == command.Revision && next.Data == command.Data {
			return false
		}
		command.Revision, command.Data = next.Revision, next.Data
		return true
	}
	return nil
}

func together(writes []write) (model.Command, error) {
	if len(writes) == 1 {
		return writes[0]()
	}
	var commands []model.Command
	for _, w := range writes {
		command, err := w()
		if err != nil {
			return model.Command{}, err
		}
		commands = append(commands, command)
	}
	return pool.Together(commands...), nil
}
