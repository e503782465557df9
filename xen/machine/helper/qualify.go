//go:build linux

package helper

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
)

const qualificationFolder = "/var/log/holdfast-qualification"

var verdictLine = regexp.MustCompile(`(?m)^[A-Z]+: \d+ of \d+ scenarios passed.*`)

func (m machine) qualify() (string, error) {
	args := []string{"qualify", "--out", m.path(qualificationFolder)}
	if m.DryRun {
		args = append(args, "--dry-run")
	}
	output, err := m.Run("", "/usr/bin/holdfast", args...)
	if verdict := verdictLine.FindString(output); verdict != "" {
		verdict += ". The report is in " + qualificationFolder
		if err != nil {
			return "", errors.New(verdict)
		}
		return verdict + ".", nil
	}
	switch {
	case err != nil:
		return "", errors.New(strings.TrimPrefix(lastMessages(err), "holdfast: "))
	case m.DryRun:
		return fmt.Sprintf("It would run these steps on a probe guest: %s.", strings.Join(strings.Fields(output), ", ")), nil
	}
	return "", errors.New("holdfast qualify has ended without a verdict")
}
