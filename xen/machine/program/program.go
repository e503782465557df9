// Package program runs the system's tools for the installer and the host preparation. It has no state.
package program

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
)

// Runner runs a program with a standard input, and returns its standard output.
type Runner func(input, name string, args ...string) (string, error)

// Exec is the Runner of this machine. Its error wraps an *exec.ExitError, and quotes the program's messages but never its input.
func Exec(input, name string, args ...string) (string, error) {
	var messages strings.Builder
	cmd := exec.Command(name, args...)
	cmd.Env = append(os.Environ(), "LC_ALL=C", "DEBIAN_FRONTEND=noninteractive")
	cmd.Stdin = strings.NewReader(input)
	cmd.Stderr = &messages
	output, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w: %s", strings.Join(cmd.Args, " "), err, strings.TrimSpace(messages.String()))
	}
	return string(output), err
}

// Do runs a program that needs no input, and drops its output.
func (run Runner) Do(name string, args ...string) error {
	_, err := run("", name, args...)
	return err
}

// Chroot returns a Runner for the programs of the system in a directory.
func (run Runner) Chroot(root string) Runner {
	return func(input, name string, args ...string) (string, error) {
		return run(input, "chroot", append([]string{root, name}, args...)...)
	}
}
