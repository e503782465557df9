// Package install writes the prepared system of the installation medium to a machine's disks.
//
//	answer file ─┐
//	             ├─► answers ──► job: disks, system, packages, configuration, boot menu, boot loader, receipt
//	questions ───┘
//
// One process runs on each console. They share a directory in /run, with a lock that is held while disks are read or written, a
// transcript that the waiting processes show, and marks of what has happened since the boot.
package install

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"holdfast/xen/machine/hostprep"
	"holdfast/xen/machine/program"
	"holdfast/xen/machine/storage"
)

// Machine is the one that has booted the installation medium.
type Machine struct {
	// Root is the live system's root directory.
	Root string
	Run  program.Runner
	// Drives lists the drives that the installer may look at.
	Drives func(program.Runner) ([]string, error)
	// Uninterrupted runs a function during which the keyboard cannot end the process.
	Uninterrupted func(func())
}

func (m *Machine) medium() string    { return filepath.Join(m.Root, "run/live/medium") }
func (m *Machine) sharedDir() string { return filepath.Join(m.Root, "run/holdfast-install") }
func (m *Machine) target() string    { return filepath.Join(m.sharedDir(), "target") }

func (m *Machine) live() *hostprep.System {
	return &hostprep.System{Root: m.Root, Run: m.Run, Out: io.Discard}
}

func (m *Machine) unmountTarget() error {
	mounts, err := os.ReadFile("/proc/self/mounts")
	if err != nil || !strings.Contains(string(mounts), " "+m.target()+" ") {
		return err
	}
	return m.Run.Do("umount", "--recursive", m.target())
}

func (m *Machine) survey() ([]storage.Disk, error) {
	if err := m.unmountTarget(); err != nil { // an installer may have been killed
		return nil, err
	}
	drives, err := m.Drives(m.Run)
	if err != nil {
		return nil, err
	}
	return storage.Survey(m.Run, drives)
}

// session is the installer on one console.
type session struct {
	*Machine
	console Console
	shared  *shared

	disks     []storage.Disk
	reinstall string // from the answer file
	finish    string // the verb for systemctl, or "wait"
}

// Serve runs the installer on a console. If it returns without having ended the live system, it can be called again.
func (m *Machine) Serve(console Console) error {
	console.say("\nHoldfast installer")
	if _, err := os.Stat(m.medium()); err != nil {
		return errors.New("this machine was not booted from Holdfast's installation medium")
	}
	if err := m.live().CheckSecureBoot(); err != nil {
		return err
	}
	shared, err := openShared(m.sharedDir(), console.Out)
	if err != nil {
		return err
	}
	defer shared.close()
	s := &session{Machine: m, console: console, shared: shared, finish: "wait"}
	if err := s.exclusively(s.begin); err != nil {
		return err
	}
	if !shared.has(markInstalled) {
		if err := s.interactive(); err != nil {
			return err
		}
	}
	if !shared.has(markInstalled) {
		console.say("Nothing was changed.")
		return nil
	}
	if s.finish == "wait" {
		if _, err := console.readLine("Press Enter to reboot, and then remove the installation medium"); err != nil {
			return err
		}
		s.finish = "reboot"
	}
	return m.Run.Do("systemctl", s.finish)
}

// exclusively runs work while no other console does, unless one has installed the system meanwhile.
func (s *session) exclusively(work func() error) (err error) {
	if err := s.shared.lock(); err != nil {
		return err
	}
	if s.shared.has(markInstalled) {
		s.console.say("Another console has installed the system, so this one changes nothing.")
	} else {
		s.Uninterrupted(func() { err = work() })
	}
	return errors.Join(err, s.shared.unlock())
}

// begin surveys the disks, and follows the answer file once in each boot.
func (s *session) begin() (err error) {
	if s.disks, err = s.survey(); err != nil {
		return err
	}
	a, err := findAnswers(s.Run, s.disks)
	if a != nil {
		s.reinstall = a.Reinstall
	}
	if a == nil && err == nil || s.shared.has(markAnswersTried) {
		return nil
	}
	if err := s.shared.set(markAnswersTried); err != nil {
		return err
	}
	if err == nil {
		err = s.unattended(a)
	}
	if err != nil {
		fmt.Fprintf(s.shared, "Installation failed: %v.\nReboot to try the answer file again, or answer the questions.\n", err)
		s.disks, err = s.survey()
	}
	return err
}

func (s *session) unattended(a *answers) error {
	if a.alreadyApplied(s.disks) {
		fmt.Fprintln(s.shared, "Holdfast is already installed, so the answer file is not used. Remove the medium\n"+
			`and reboot. To install again, give "reinstall" a new value in that file.`)
		return nil
	}
	// The file may be older than the VMs, and is used again once the system disk has failed. So it does not confirm their loss (R11).
	advice := "also name the disk in disks.destroy"
	if slices.ContainsFunc(s.disks, storage.Disk.ShowsVMs) {
		a.Disks.Destroy = nil
		advice = "answer the questions: disks.destroy is ignored on a machine that has had VMs"
	}
	j, err := s.newJob(*a, s.disks)
	if errors.Is(err, storage.ErrProtected) {
		return fmt.Errorf("%w. To destroy that data, %s", err, advice)
	}
	if err != nil {
		return err
	}
	fmt.Fprintf(s.shared, "Installing from %s.\n%s", answerFile, j.summary())
	if err := s.install(j); err != nil {
		return err
	}
	s.finish = a.Finish
	return nil
}

func (s *session) interactive() error {
	for _, n := range listNICs(s.Root) {
		_ = s.Run.Do("ip", "link", "set", n.name, "up") // to see its link; one that fails is shown without a link
	}
	q := interview{Console: s.console, machine: s.Machine, disks: s.disks}
	q.SerialConsole = s.console.Serial
	q.Reinstall = s.reinstall // so that an answer file that stays in the machine does not replace this installation
	j, err := q.run()
	if j == nil {
		return err
	}
	return s.exclusively(func() error {
		now, err := s.survey()
		if err != nil {
			return err
		}
		if !reflect.DeepEqual(now, s.disks) {
			return errors.New("the disks have changed since they were listed, so none was erased")
		}
		return s.install(j)
	})
}

func (s *session) install(j *job) error {
	if err := j.run(s.shared); err != nil {
		return err
	}
	fmt.Fprintf(s.shared, "Installation complete. When %s has booted, it shows the address for your browser.\n", j.Name)
	return s.shared.set(markInstalled)
}
