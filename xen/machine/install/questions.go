package install

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"holdfast/xen/base/password"
	"holdfast/xen/machine/storage"
)

// Console is a screen with a keyboard, or a serial line.
type Console struct {
	In  *bufio.Reader
	Out io.Writer
	// Echo turns the display of typed characters on or off.
	Echo func(on bool)
	// Serial is the port and its speed, such as "ttyS0,115200", or "" for a screen.
	Serial string
}

var errNoInput = errors.New("the input has ended")

func (c Console) say(format string, args ...any) { fmt.Fprintf(c.Out, format+"\n", args...) }

func (c Console) readLine(prompt string) (string, error) {
	fmt.Fprint(c.Out, prompt+": ")
	line, err := c.In.ReadString('\n')
	if err != nil {
		return "", errNoInput
	}
	// Terminals send either DEL or BS for the backspace key, and the kernel handles only one of them.
	var typed []rune
	for _, r := range strings.TrimRight(line, "\r\n") {
		if r == '\b' {
			typed = typed[:max(len(typed)-1, 0)]
		} else {
			typed = append(typed, r)
		}
	}
	return string(typed), nil
}

// ask repeats a question until accept takes the answer.
func (c Console) ask(prompt, suggestion string, accept func(string) error) error {
	if suggestion != "" {
		prompt += " [" + suggestion + "]"
	}
	for {
		line, err := c.readLine(prompt)
		if err != nil {
			return err
		}
		if err = accept(cmp.Or(strings.TrimSpace(line), suggestion)); err == nil {
			return nil
		}
		c.say("Not accepted: %v.", err)
	}
}

// interview collects the answers at a console.
type interview struct {
	Console
	answers
	machine *Machine
	disks   []storage.Disk
}

// run returns the job that the operator has confirmed, or nil if they have declined it.
func (q *interview) run() (*job, error) {
	q.say("\nNothing is changed until you confirm. Enter accepts the value in brackets,\nand Ctrl-C starts again.\n")
	for _, question := range []func() error{q.askRole, q.askSystem, q.askCopies, q.askNIC, q.askAddress, q.askName, q.askPassword} {
		if err := question(); err != nil {
			return nil, err
		}
	}
	j, err := q.machine.newJob(q.answers, q.disks)
	if err != nil {
		return nil, err
	}
	q.say("\n%s", j.summary())
	phrase := "erase"
	if destroyed := j.plan.Destroyed(); len(destroyed) > 0 {
		q.say("All data of VMs on %s will be lost.", strings.Join(destroyed, " and "))
		phrase = "destroy " + strings.Join(destroyed, " ")
	}
	confirmed := false
	err = q.ask(fmt.Sprintf(`Type %q to install, or "no" to start again`, phrase), "", func(answer string) error {
		confirmed = strings.EqualFold(answer, phrase)
		if !confirmed && !strings.EqualFold(answer, "no") {
			return errors.New("type one of the two, without quotes")
		}
		return nil
	})
	if !confirmed {
		return nil, err
	}
	return j, nil
}

func (q *interview) askRole() error {
	q.say("A pool has two hosts, which run the VMs, and a witness, which only votes.")
	return q.ask("Role, host or witness", roleHost, func(answer string) error {
		q.Role = strings.ToLower(answer)
		if q.isHost() {
			_, err := q.machine.checkHost()
			return err
		}
		return checkRole(q.Role)
	})
}

func (q *interview) askSystem() error {
	if !slices.ContainsFunc(q.disks, func(d storage.Disk) bool { return d.Unavailable == "" }) {
		return errors.New("no usable disk was found. Check the settings of the storage controller")
	}
	q.say("\nDisks:")
	for _, d := range q.disks {
		if d.Unavailable == "" {
			q.say("  %s\n      %s", d, d.Contents())
		}
	}
	return q.ask("System disk, or two for a mirror", strings.Join(q.suggestSystem(), " "), func(answer string) error {
		names, destroy := parseDisks(answer)
		return q.choose(names, storage.Choice{System: names, Destroy: destroy}, false)
	})
}

func (q *interview) askCopies() error {
	if !q.isHost() {
		return nil
	}
	before := q.Disks
	if kept := q.keptCopies(before); len(kept) > 0 {
		q.say("The copies on %s are kept.", strings.Join(kept, " and "))
	}
	suggestion := strings.Join(q.suggestCopies(before), " ")
	return q.ask("Disk for the copies of VMs, two for a mirror, or more for RAID 10", suggestion, func(answer string) error {
		names, destroy := parseDisks(answer)
		destroy = append(destroy, before.Destroy...)
		slices.Sort(destroy)
		return q.choose(names, storage.Choice{System: before.System, Copies: names, Destroy: slices.Compact(destroy)}, true)
	})
}

func (q *interview) choose(names []string, choice storage.Choice, withCopies bool) error {
	if len(names) == 0 {
		return errors.New("type the name of a disk from the list")
	}
	q.Disks = choice
	_, err := q.machine.planDisks(q.disks, choice, withCopies)
	if errors.Is(err, storage.ErrProtected) {
		return fmt.Errorf("%w.\nTo destroy that data, add an exclamation mark to the disk's name", err)
	}
	return err
}

func parseDisks(answer string) (names, destroy []string) {
	for _, word := range words(answer) {
		name, forced := strings.CutSuffix(word, "!")
		if strings.Count(name, "/") == 2 {
			name = strings.TrimPrefix(name, "/dev/")
		}
		names = append(names, name)
		if forced {
			destroy = append(destroy, name)
		}
	}
	return names, destroy
}

func words(answer string) []string { return strings.Fields(strings.ReplaceAll(answer, ",", " ")) }

func (q *interview) askNIC() error {
	nics := listNICs(q.machine.Root)
	if len(nics) <= 1 {
		_, err := findNIC(nics, "")
		return err
	}
	q.say("\nNICs:")
	suggestion := ""
	for _, n := range nics {
		q.say("  %s", n)
		if n.connected && suggestion == "" {
			suggestion = n.name
		}
	}
	q.say("Name several for a bond, and add lacp if the switch uses 802.3ad for them.")
	return q.ask("Management NIC", suggestion, func(answer string) error {
		q.Network = network{}
		names, err := q.Network.takeOptions(words(answer))
		if err != nil {
			return err
		}
		if len(names) > 1 {
			q.Network.Bond = names
		} else {
			q.Network.NIC = cmp.Or(strings.Join(names, ""), suggestion)
		}
		if err := q.Network.checkDevices(); err != nil {
			return err
		}
		_, _, err = q.Network.findNICs(nics)
		return err
	})
}

// takeOptions applies the words lacp and vlan=N of an answer, and returns the others.
func (n *network) takeOptions(given []string) (others []string, err error) {
	for _, word := range given {
		number, isVLAN := strings.CutPrefix(strings.ToLower(word), "vlan=")
		switch {
		case isVLAN:
			if n.VLAN, err = strconv.Atoi(number); err != nil {
				return nil, errVLAN
			}
		case strings.EqualFold(word, "lacp"):
			n.BondMode = bondLACP
		default:
			others = append(others, word)
		}
	}
	return others, nil
}

func (q *interview) askAddress() error {
	q.say("\nGive a fixed address, then the gateway and the DNS servers if there are any,\nas in: 10.0.0.11/24 10.0.0.1 10.0.0.2")
	q.say("For a tagged VLAN, add its number, as in vlan=30.")
	devices := q.Network
	return q.ask("Address", "", func(answer string) error {
		q.Network = devices
		given, err := q.Network.takeOptions(words(strings.ToLower(answer)))
		if err != nil {
			return err
		}
		if len(given) > 0 {
			q.Network.Address = given[0]
		}
		if len(given) > 1 {
			q.Network.Gateway, q.Network.DNS = given[1], given[2:]
		}
		return q.Network.check()
	})
}

func (q *interview) askName() error {
	return q.ask("\nName of this machine", "", func(answer string) error {
		q.Name = answer
		return checkName(answer)
	})
}

func (q *interview) askPassword() error {
	q.say("\nThe password is for root and for the set-up page. It needs at least 10 characters.")
	if q.Serial == "" {
		q.say("The keyboard has the US layout.")
	}
	q.Echo(false)
	defer q.Echo(true)
	for {
		err := q.readPassword()
		if err == nil || errors.Is(err, errNoInput) {
			return err
		}
		q.say("Not accepted: %v.", err)
	}
}

func (q *interview) readPassword() (err error) {
	if q.Password, err = q.readLine("Password"); err != nil {
		return err
	}
	if err := password.Check(q.Password); err != nil {
		return err
	}
	again, err := q.readLine("Password again")
	if err == nil && again != q.Password {
		return errors.New("the passwords differ")
	}
	return err
}
