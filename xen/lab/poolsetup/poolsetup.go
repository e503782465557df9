// Package poolsetup has the pieces of the command lines that form a pool on the lab's machines. It has no state, and runs nothing.
package poolsetup

import (
	"strings"

	"holdfast/xen/lab"
)

// AddressFlags returns the flags of "holdfast init" and "holdfast join" for a machine, with a leading space.
func AddressFlags(machine string) string {
	n := lab.Number(machine)
	flags := " --management " + lab.Address("mgmt", n)
	if machine != lab.Witness {
		flags += " --a1 " + lab.Address("alink0", n) + " --a2 " + lab.Address("alink1", n)
	}
	return flags
}

// JoinCommands returns the commands in the output of "holdfast init": the second host's, and then the witness's.
func JoinCommands(output string) (commands []string) {
	for line := range strings.Lines(output) {
		line = strings.TrimSpace(line)
		if strings.HasPrefix(line, "holdfast join ") {
			commands = append(commands, line)
		}
	}
	return commands
}
