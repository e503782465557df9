package hostprep

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"holdfast/xen/machine/storage"
	"holdfast/xen/member"
)

// Options are the flags of "holdfast prepare-host". All are optional.
type Options struct {
	// NIC becomes the port of the bridge. The default is the one with the default route.
	NIC string
	// Copies are the paths of the disks for the copies. They are erased only if Confirm has the same paths.
	Copies, Confirm []string
	// Password is the set-up password.
	Password string
}

// Prepare makes the running system a host, from its next boot on. It checks all options before it changes anything.
func (s *System) Prepare(o Options) error {
	if err := s.check(o); err != nil {
		return err
	}
	dom0MiB, err := s.Dom0MiB()
	if err != nil {
		return err
	}
	lost, err := s.lostCopies(o)
	if err != nil {
		return err
	}
	plan, err := s.planCopies(o, lost)
	if err != nil {
		return err
	}
	s.installPackages(o)
	if plan != nil {
		s.makeCopies(plan, o, lost)
	}
	changesWithoutReboot := 0
	if lost != nil {
		changesWithoutReboot = s.changes
	}
	s.FixDom0Memory(dom0MiB)
	if !strings.Contains(s.Read(GRUBMenu), "dom0_mem=") {
		s.Do("update-grub")
	}
	s.addBridge(o.NIC)
	if o.Password != "" {
		s.EnableSetup(o.Password)
	}
	switch {
	case s.changes == 0:
		s.say("There is nothing to change.")
	case s.DryRun:
		s.say("This was a dry run, so nothing was changed.")
	case s.changes == changesWithoutReboot:
		s.say("The new file system is mounted, and the copies are made anew on it.")
	default:
		s.say("Reboot this machine to apply the changes.")
	}
	return s.err
}

func (s *System) check(o Options) error {
	switch {
	case !s.exists("/etc/debian_version") || !s.exists(GRUBMenu):
		return errors.New("only a Debian system that boots with GRUB can be prepared")
	case s.exists("/usr/share/holdfast/witness-only"):
		return errors.New("this machine has the package holdfast-witness. Install the package holdfast to make it a host")
	case o.NIC != "" && !s.exists("/sys/class/net/"+o.NIC):
		return fmt.Errorf("there is no NIC %q", o.NIC)
	case o.Password != "" && s.isMember():
		return errors.New("this machine already belongs to a pool, so it has no use for a set-up password")
	}
	return s.CheckSecureBoot()
}

func (s *System) isMember() bool { return s.exists(member.StateFolder + "/identity.json") }

func (s *System) installPackages(o Options) {
	output, err := s.Run("", "dpkg-query", "--show", "--showformat", "${db:Status-Status} ${Package} ${Provides}\n")
	s.fail(err)
	var installed []string
	for line := range strings.Lines(output) {
		if names, is := strings.CutPrefix(line, "installed "); is {
			installed = append(installed, strings.Fields(strings.ReplaceAll(names, ",", " "))...)
		}
	}
	wanted := []string{"xen-system-amd64", "qemu-system-xen", "qemu-utils", "seabios", "grub-xen-host", "bridge-utils", "ethtool"}
	if !slices.Contains(installed, "time-daemon") {
		wanted = append(wanted, "chrony")
	}
	if len(o.Copies) > 0 {
		wanted = append(wanted, "fdisk", "xfsprogs")
	}
	if len(o.Copies) > 1 {
		wanted = append(wanted, "mdadm")
	}
	missing := slices.DeleteFunc(wanted, func(name string) bool { return slices.Contains(installed, name) })
	if len(missing) > 0 {
		s.Do("apt-get", "update")
		options := []string{"install", "--yes", "--no-remove", "--no-install-recommends", "-o", "Dpkg::Options::=--force-confold"}
		s.Do("apt-get", append(options, missing...)...)
	}
}

// lostCopies returns the file system for copies if the disks in the options are to take its place, and nil otherwise.
func (s *System) lostCopies(o Options) (*Copies, error) {
	if len(o.Copies) == 0 {
		return nil, nil
	}
	c, err := s.FindCopies(o.Copies)
	if err != nil || !c.Lost() {
		return nil, err
	}
	return c, nil
}

// planCopies returns nil if no file system for copies is to be set up.
func (s *System) planCopies(o Options, lost *Copies) (*storage.Plan, error) {
	config, err := member.ReadConfig(s.path(member.ConfigFile))
	if err != nil {
		return nil, err
	}
	elsewhere := config.Disks.Folder != "" && filepath.Clean(config.Disks.Folder) != copiesFolder
	configured := elsewhere || s.sets(`\s`+member.StateFolder+`(/disks)?/?\s`, "/etc/fstab", "/proc/mounts")
	files, _ := os.ReadDir(s.path(copiesFolder)) // it need not exist
	switch {
	case lost != nil:
	case configured && len(o.Copies) > 0:
		s.say("Note: the copies already have a place, so --copies changes nothing.")
		return nil, nil
	case configured:
		return nil, nil
	case len(o.Copies) == 0:
		s.say("Note: the copies of VMs share a file system with Debian. Give them a disk with --copies.")
		return nil, nil
	case len(files) > 0 || s.isMember():
		return nil, fmt.Errorf("%s is in use, and a new file system would hide its files. Use --copies before this host joins a pool", copiesFolder)
	}
	plan, err := s.planDisks(o.Copies, lost)
	if err == nil && plan.Erases() && !s.DryRun && !slices.Equal(o.Copies, o.Confirm) {
		return nil, fmt.Errorf("this would erase a disk:\n%sConfirm with --confirm %s", plan, strings.Join(o.Copies, ","))
	}
	return plan, err
}

func (s *System) planDisks(paths []string, lost *Copies) (*storage.Plan, error) {
	if lost != nil {
		return s.PlanNewCopies(paths, false)
	}
	disks, err := storage.ReadUsage(s.Root).Survey(s.Run, paths)
	if err != nil {
		return nil, err
	}
	return storage.NewPlan(disks, storage.Choice{Copies: paths}, true)
}

func (s *System) makeCopies(confirmed *storage.Plan, o Options, lost *Copies) {
	copies := storage.Volume{UUID: "...", Type: "xfs", Folder: "/"} // for a dry run
	s.change(strings.TrimSpace(confirmed.String()), func() error {
		plan, err := s.planDisks(o.Copies, lost) // installing the packages can take minutes
		if err != nil {
			return err
		}
		if plan.String() != confirmed.String() {
			return errors.New("the disks have changed meanwhile, so none was erased")
		}
		if lost != nil {
			return s.ReplaceCopies(lost, plan)
		}
		layout, err := plan.Apply(s.Run, false)
		copies = layout.Copies
		return err
	})
	if lost == nil {
		s.MountCopies(copies)
	}
}
