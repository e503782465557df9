package daemon

import "fmt"

// balloons returns what is wrong if the guest may get more memory than it starts with. Xen then gives it pages on demand, and to look at
// each of them for a copy could exhaust that reserve and crash it. A balloon below the configured memory is no obstacle.
func (g *guest) balloons() error {
	name, memory := g.definition.Name, g.config.Number("memory", 0)
	if most := g.config.Number("maxmem", memory); most > memory {
		return fmt.Errorf("%s may change its memory (memory = %d, maxmem = %d), and its copy cannot follow that. Give both the same value and start it anew; xl mem-set can lower it then", name, memory, most)
	}
	return nil
}
