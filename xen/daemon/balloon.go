package daemon

import "fmt"

// spare is how much less than its configuration says a guest may have: the toolstack and the guest's own kernel give some back.
const spare = 16 << 20

// balloons returns what is wrong if the guest's memory may change.
func (g *guest) balloons() error {
	name, memory := g.definition.Name, g.config.Number("memory", 0)
	if most := g.config.Number("maxmem", memory); most > memory {
		return fmt.Errorf("%s may change its memory (memory = %d, maxmem = %d), and its copy cannot follow that. Give both the same value and start it anew", name, memory, most)
	}
	if g.running != nil && g.running.Memory+spare < memory<<20 {
		return fmt.Errorf("%s has %d MiB of its %d at present, and its copy would keep it there. Give it all: xl mem-set %s %d", name, g.running.Memory>>20, memory, name, memory)
	}
	return nil
}
