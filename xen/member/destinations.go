package member

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"holdfast/xen/base/names"
	"holdfast/xen/member/setting"
)

// Destinations are the places to which this host sends scheduled backups, by the names that the setting backup-to uses.
type Destinations map[string]Destination

// Destination has either a Folder or a Command.
type Destination struct {
	// Folder gets a file for each backup. It must exist.
	Folder string `toml:"folder,omitempty"`
	// Command is a script for bash that stores its standard input, and succeeds only if that is durable.
	Command string `toml:"command,omitempty"`
	// Prune is a script that deletes old backups. It runs after Command and Verify have succeeded.
	Prune string `toml:"prune,omitempty"`
	// Verify is a script that prints the backup that Command has just stored. With it, a backup counts only if that copy is intact.
	Verify string `toml:"verify,omitempty"`
}

// BackupDestinations returns Config.Backups, or nil.
func (c *Config) BackupDestinations() Destinations {
	if c.Backups == nil {
		return nil
	}
	return *c.Backups
}

// AllowedBackupRoots returns Config.BackupRoots, or nil.
func (c *Config) AllowedBackupRoots() []string {
	if c.BackupRoots == nil {
		return nil
	}
	return *c.BackupRoots
}

// CheckDestinationName returns why the setting backup-to could not name a destination, or nil.
func CheckDestinationName(name string) error {
	if names.Check(name) != nil || name == setting.Reset || name == "off" {
		return errors.New("a name has up to 63 letters, digits, dots, hyphens and underscores, and is not off or default")
	}
	return nil
}

func (all Destinations) validate() error {
	for _, name := range slices.Sorted(maps.Keys(all)) {
		err := CheckDestinationName(name)
		switch d := all[name]; {
		case err != nil:
			return fmt.Errorf("backups.%q: %w", name, err)
		case (d.Folder == "") == (strings.TrimSpace(d.Command) == ""):
			return fmt.Errorf("backups.%s needs either a folder or a command", name)
		case d.Folder != "" && !filepath.IsAbs(d.Folder):
			return fmt.Errorf("backups.%s.folder is %q: an absolute path is needed", name, d.Folder)
		case d.Folder != "" && d.Prune != "":
			return fmt.Errorf("backups.%s.prune is only for a command: Holdfast itself deletes old backups in a folder", name)
		case d.Folder != "" && d.Verify != "":
			return fmt.Errorf("backups.%s.verify is only for a command: Holdfast itself reads back the backups in a folder", name)
		}
	}
	return nil
}
