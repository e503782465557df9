package hostprep

import (
	"holdfast/xen/base/password"
)

const passwordFile = "/etc/holdfast/setup-password"

// EnableSetup lets a browser with the password create or join a pool, from the next boot on.
func (s *System) EnableSetup(text string) {
	s.WritePrivate(passwordFile, password.Hash(text))
	s.Do("systemctl", "enable", "holdfast-setup.service")
}
