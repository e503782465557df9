package lab

import (
	"fmt"

	"holdfast/xen/lab/agent"
	"holdfast/xen/lab/machine"
)

// Witness is the name of the machine without Xen and without guests, which only helps to decide.
const Witness = "w"

// The witness's memory in MiB, and its number, from which its addresses follow as those of hosts do from theirs.
const (
	witnessMemory = 384
	witnessNumber = 9
)

// witness returns the configuration of the witness's machine. Its disks lie in a folder.
func (c *Config) witness(p *Prepared, disks string) machine.Config {
	m := machine.Config{
		Name: Witness, Dir: c.Run, QEMU: p.Emulator, Kernel: p.Image.Kernel(), Initrd: p.Image.Witness(), Memory: witnessMemory, State: p.WitnessState,
		Disks: []machine.Disk{ownDisk(disks, Witness, agent.StateDisk), imagesDisk(disks)},
	}
	if c.Stock != nil {
		m.Root, m.Memory = agent.StateDisk, stockWitnessMemory
	}
	return m
}

// HasGuests fails for a machine that can have none.
func HasGuests(name string) error {
	if name == Witness {
		return fmt.Errorf("%w: %s is the witness, which has no Xen and no guests; choose a host", ErrConfig, name)
	}
	return nil
}
