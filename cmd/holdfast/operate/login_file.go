package operate

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"holdfast/reports/textfile"
	"holdfast/xen/api"
	"holdfast/xen/api/holdfast/v1/holdfastv1connect"
	"holdfast/xen/member"
)

// loginVariable names another file for the log-in, for a second pool or for use on a member.
const loginVariable = "HOLDFAST_LOGIN"

const loginFormat = 1

// login is what "holdfast login" stores. The credential is a secret.
type login struct {
	Format     int           `json:"format"`
	Pool       string        `json:"pool"`
	User       string        `json:"user"`
	Members    []loginMember `json:"members"`
	CA         []byte        `json:"ca"`
	Credential string        `json:"credential"`
}

type loginMember struct {
	Name    string `json:"name,omitempty"`
	Address string `json:"address"`
}

// loginFile returns where the log-in is stored, or "" on a member. Commands there must never go to another pool because the daemon is down.
func (t *Terminal) loginFile() string {
	if file := cmp.Or(t.LoginFile, os.Getenv(loginVariable)); file != "" {
		return file
	}
	for _, path := range []string{api.Socket, member.ConfigFile} {
		if _, err := os.Stat(path); err == nil {
			return ""
		}
	}
	folder, err := os.UserConfigDir()
	if err != nil {
		return ""
	}
	return filepath.Join(folder, "holdfast", "login.json")
}

// readLogin returns nil if there is none.
func readLogin(path string) (*login, error) {
	text, err := textfile.ReadConfig(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("%s cannot be read: %w", path, err)
	}
	l := &login{}
	switch err := json.Unmarshal([]byte(text), l); { // its error may quote the credential
	case err == nil && l.Format > loginFormat:
		return nil, fmt.Errorf("a later release has written %s: upgrade this program", path)
	case err != nil || l.Credential == "" || len(l.Members) == 0:
		return nil, fmt.Errorf("%s is damaged. Delete it, and log in with a new token", path)
	}
	return l, nil
}

func (l *login) write(path string) error {
	text, err := json.MarshalIndent(l, "", "  ")
	if err != nil {
		return err
	}
	return member.ReplaceFile(path, append(text, '\n'), 0o600)
}

// dial returns a client of the pool, or of one member if via is not empty.
func (l *login) dial(t *Terminal, via string) (holdfastv1connect.PoolClient, error) {
	remote := api.Remote{CA: l.CA, Credential: l.Credential, Dial: t.DialRemote}
	for _, m := range l.Members {
		if via == "" || via == m.Name || via == m.Address {
			remote.Addresses = append(remote.Addresses, m.Address)
		}
	}
	if len(remote.Addresses) == 0 {
		return nil, fmt.Errorf("the log-in to %s knows no member %s. To update its members: holdfast login", l.Pool, via)
	}
	return api.DialRemote(remote), nil
}

// localOnly are the commands that work on the machine on which they run. A command with flags here is local only with one of them.
var localOnly = map[string][]string{
	"address": nil, "at": nil, "import": nil, "removable": nil, "upgrade": nil,
	"maintain": {"until-boot"},
	"protect":  {"from", "shared"},
}

// chooseTarget decides before a command runs whether it goes to this machine's daemon, or to the pool that the user has logged in to.
func (a *asking) chooseTarget(cmd *cobra.Command, _ []string) (err error) {
	a.remote = nil
	var l *login
	path := a.loginFile()
	if path != "" && !cmd.Flags().Changed("socket") {
		if l, err = readLogin(path); err != nil {
			return err
		}
		if l == nil && os.Getenv(loginVariable) != "" {
			return &Exit{exitNoAnswer, fmt.Sprintf("%s names %s, which does not exist. Log in first: holdfast login TOKEN", loginVariable, path)}
		}
	}
	if l == nil {
		if a.via != "" {
			return errors.New(`--via works only after "holdfast login", on a machine that is no member`)
		}
		return nil
	}
	if a.remote, err = l.dial(&a.Terminal, a.via); err != nil {
		return err
	}
	flags, listed := localOnly[cmd.Name()]
	if listed && flags == nil {
		return a.requireLocal(cmd.Name())
	}
	for _, flag := range flags {
		if cmd.Flags().Changed(flag) {
			return a.requireLocal(cmd.Name() + " --" + flag)
		}
	}
	return nil
}

// requireLocal refuses something that needs the machine of the member that answers.
func (a *asking) requireLocal(what string) error {
	if a.remote == nil {
		return nil
	}
	return &Exit{exitUsage, what + " works on the machine on which it runs, so it cannot be used remotely. Run it on a member of the pool"}
}
