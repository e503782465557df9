package install

import (
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/pelletier/go-toml/v2"
	"golang.org/x/crypto/ssh"

	"holdfast/reports/textfile"
	"holdfast/xen/base/password"
	"holdfast/xen/machine/program"
	"holdfast/xen/machine/storage"
)

const (
	answerFile = "holdfast-answers.toml"

	roleHost    = "host"
	roleWitness = "witness"
)

// answers come from the answer file or from the questions. docs/reference/answer-file.md describes them.
type answers struct {
	Role          string         `toml:"role"`
	Name          string         `toml:"name"`
	Password      string         `toml:"password"`
	SSHKeys       []string       `toml:"ssh-keys"`
	SerialConsole string         `toml:"serial-console"`
	XenOptions    string         `toml:"xen-options"`
	KernelOptions string         `toml:"kernel-options"`
	Reinstall     string         `toml:"reinstall"`
	Finish        string         `toml:"finish"`
	Disks         storage.Choice `toml:"disks"`
	Network       network        `toml:"network"`
}

func (a *answers) isHost() bool { return a.Role == roleHost }

// findAnswers returns nil if no volume has the label for answers.
func findAnswers(run program.Runner, disks []storage.Disk) (*answers, error) {
	var found []storage.Volume
	for _, d := range disks {
		if i := slices.IndexFunc(d.Volumes, storage.Volume.HasAnswers); i >= 0 {
			found = append(found, d.Volumes[i])
		}
	}
	if len(found) == 0 {
		return nil, nil
	}
	if len(found) > 1 {
		return nil, fmt.Errorf("both %s and %s have the label %s. Remove one", found[0].Path, found[1].Path, storage.AnswerLabel)
	}
	var a *answers
	err := found[0].View(run, func(dir string) error {
		text, err := textfile.ReadConfig(filepath.Join(dir, answerFile))
		if err == nil {
			a, err = parseAnswers(text)
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("%s on %s: %w", answerFile, found[0].Path, err)
	}
	return a, nil
}

// parseAnswers checks all that does not depend on the machine. Its errors quote no line, which could be that of the password.
func parseAnswers(text string) (*answers, error) {
	a := &answers{Finish: "reboot"}
	err := toml.NewDecoder(strings.NewReader(text)).DisallowUnknownFields().Decode(a)
	if unknown, is := errors.AsType[*toml.StrictMissingError](err); is {
		first := unknown.Errors[0]
		line, _ := first.Position()
		return nil, fmt.Errorf("line %d: unknown key %q", line, strings.Join(first.Key(), "."))
	}
	if wrong, is := errors.AsType[*toml.DecodeError](err); is {
		line, column := wrong.Position()
		reason := strings.TrimPrefix(err.Error(), "toml: ")
		if r := runeAt(text, line, column); r > unicode.MaxASCII && unicode.In(r, unicode.Space, unicode.Cf) {
			reason = fmt.Sprintf("there is a no-break space or another invisible character (%U). Type a normal space in its place", r)
		} else if strings.HasSuffix(reason, "[]string") {
			reason = `a list is needed, such as ["one", "two"]`
		} else if strings.HasSuffix(reason, "type string") {
			reason = "one value in quotes is needed"
		} else if strings.HasSuffix(reason, "type int") {
			reason = "a number without quotes is needed"
		}
		return nil, fmt.Errorf("line %d, column %d: %s", line, column, reason)
	}
	if err != nil {
		return nil, err
	}
	a.Role = strings.ToLower(a.Role)
	return a, a.check()
}

// runeAt returns the character at a position of the TOML parser, which counts lines and bytes from 1.
func runeAt(text string, line, column int) rune {
	rows := strings.Split(text, "\n")
	if line < 1 || line > len(rows) || column < 1 || column > len(rows[line-1]) {
		return utf8.RuneError
	}
	r, _ := utf8.DecodeRuneInString(rows[line-1][column-1:])
	return r
}

var (
	hostName   = regexp.MustCompile(`^[a-zA-Z0-9]([a-zA-Z0-9-]*[a-zA-Z0-9])?(\.[a-zA-Z0-9]([a-zA-Z0-9-]*[a-zA-Z0-9])?)*$`)
	serialPort = regexp.MustCompile(`^ttyS([01])(?:,(9600|19200|38400|57600|115200))?$`)
	// bootOptions pass through a shell and GRUB's script language unchanged.
	bootOptions = regexp.MustCompile(`^[\w =,.:/+@%!-]*$`)
	publicKey   = regexp.MustCompile(`^(ssh|ecdsa|sk)-\S+ AAAA.+$`)
)

func (a *answers) check() error {
	problems := []error{checkRole(a.Role), checkName(a.Name), password.Check(a.Password), a.Network.check()}
	require := func(valid bool, problem string) {
		if !valid {
			problems = append(problems, errors.New(problem))
		}
	}
	require(len(a.Disks.System) > 0, "disks.system must name the disk to erase")
	require(a.SerialConsole == "" || serialPort.MatchString(a.SerialConsole), `serial-console must be like "ttyS0" or "ttyS1,57600"`)
	require(bootOptions.MatchString(a.XenOptions+a.KernelOptions), "xen-options and kernel-options take letters, digits, spaces and _=,.:/+@%!-")
	require(slices.Contains([]string{"reboot", "poweroff", "wait"}, a.Finish), `finish must be "reboot", "poweroff" or "wait"`)
	for _, key := range a.SSHKeys {
		_, _, _, _, err := ssh.ParseAuthorizedKey([]byte(key))
		require(err == nil && publicKey.MatchString(key), "each of ssh-keys must be a complete public key on one line")
	}
	return errors.Join(problems...)
}

func checkRole(role string) error {
	if role != roleHost && role != roleWitness {
		return errors.New(`the role must be "host" or "witness"`)
	}
	return nil
}

func checkName(name string) error {
	if len(name) > 63 || !hostName.MatchString(name) || strings.EqualFold(name, "localhost") {
		return fmt.Errorf("%.80q is not a valid name: use up to 63 letters, digits, and hyphens or dots between them", name)
	}
	return nil
}

// alreadyApplied reports whether an installed system stands in the way, so that a forgotten medium never installs twice.
func (a *answers) alreadyApplied(disks []storage.Disk) bool {
	for _, d := range disks {
		for _, v := range d.Volumes {
			if v.Installed && (a.Reinstall == "" || a.Reinstall == v.Receipt) {
				return true
			}
		}
	}
	return false
}
