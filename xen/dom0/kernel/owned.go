package kernel

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// blockDevices is where the kernel describes them.
const blockDevices = "/sys/block"

// owned is a device that was made for a VM's disk. One that is detached stays while somebody has it open, so there may be several. Only the newest counts.
type owned struct {
	name  string
	turn  int // higher than that of any other one that was there when it was made
	index int
}

func (d owned) path() string { return fmt.Sprintf("/dev/nbd%d", d.index) }

// owner is what the kernel remembers of the device's server, so that the next life of the daemon finds it: holdfast:db, or holdfast1:db and so on.
func (d owned) owner() string {
	if d.turn == 0 {
		return "holdfast:" + d.name
	}
	return fmt.Sprintf("holdfast%d:%s", d.turn, d.name)
}

// find returns the newest device of a VM's disk among all in a folder, if there is one.
func find(all, name string) (newest owned, found bool) {
	newest.name = name
	paths, _ := filepath.Glob(all + "/nbd*/backend")
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err != nil {
			continue // it has just gone
		}
		owner, d := strings.TrimRight(string(text), "\x00\n"), owned{name: name}
		_, _ = fmt.Sscanf(owner, "holdfast%d:", &d.turn) // the first one has no number
		d.index, err = strconv.Atoi(strings.TrimPrefix(filepath.Base(filepath.Dir(path)), "nbd"))
		if err == nil && owner == d.owner() && (!found || d.turn > newest.turn) {
			newest, found = d, true
		}
	}
	return newest, found
}
