//go:build linux

package helper

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"time"
)

// refusalRest is how long a password that the server has refused is not sent again. A domain locks an account after a few refusals.
const refusalRest = time.Hour

// passwordError says that a server has refused a share's user and password.
type passwordError struct{ error }

// refusalFile has a line with the digest of a share, and then the error. Its time is that of the refusal.
func (m machine) refusalFile(name string) string { return m.path(runFolder, "refused-"+name) }

// recentRefusal returns the error of the last attempt, if it is too early for another with the same credentials.
func (m machine) recentRefusal(name, digest string) error {
	message, same := strings.CutPrefix(contents(m.refusalFile(name)), digest+"\n")
	info, err := os.Stat(m.refusalFile(name))
	if same && err == nil && time.Since(info.ModTime()).Abs() < refusalRest { // the clock may have been set back
		return errors.New(message)
	}
	return nil
}

func (m machine) noteRefusal(name, digest string, refused error) error {
	err := fmt.Errorf("%w. This password is tried only once an hour, so that the account is not locked", refused)
	return errors.Join(err, os.WriteFile(m.refusalFile(name), []byte(digest+"\n"+err.Error()), 0o600))
}

func (m machine) forgetRefusal(name string) {
	_ = os.Remove(m.refusalFile(name)) // usually there is none
}
