package member

import (
	"os"
	"path/filepath"
	"syscall"
)

// witnessOnlyFile belongs to the package holdfast-witness.
const witnessOnlyFile = "/usr/share/holdfast/witness-only"

// WitnessOnly reports whether this machine has the package holdfast-witness, whose daemon runs without root and cannot be a host.
func WitnessOnly() bool {
	_, err := os.Stat(witnessOnlyFile)
	return err == nil
}

// inheritOwner gives a new file of root's to the owner of its folder, so that a daemon without root can read what "holdfast join" writes.
func inheritOwner(f *os.File) error {
	if os.Geteuid() != 0 {
		return nil
	}
	folder, err := os.Stat(filepath.Dir(f.Name()))
	if err != nil {
		return err
	}
	owner, ok := folder.Sys().(*syscall.Stat_t)
	if !ok || owner.Uid == 0 {
		return nil
	}
	return f.Chown(int(owner.Uid), int(owner.Gid))
}
