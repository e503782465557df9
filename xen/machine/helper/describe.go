//go:build linux

package helper

import (
	"fmt"
	"strings"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/machine/drives"
)

// describe answers with all that it can find out. The text of the response says what it cannot.
func (m machine) describe() *v1.HelperResponse {
	description := &v1.Machine{}
	var problems []string
	for _, part := range []struct {
		subject  string
		describe func(machine, *v1.Machine) error
	}{
		{"updates", machine.describeUpdates},
		{"boot files", machine.describeBoot},
		{"networks", machine.describeNetwork},
		{"SSH keys", machine.describeSSHKeys},
		{"disks", func(m machine, description *v1.Machine) error { return drives.Describe(m.System, description) }},
	} {
		if err := part.describe(m.fresh(), description); err != nil {
			problems = append(problems, fmt.Sprintf("Its %s are not known: %s.", part.subject, lastMessages(err)))
		}
	}
	return &v1.HelperResponse{Machine: description, Text: strings.Join(problems, " ")}
}
