package hostprep

import "holdfast/xen/member"

const passwordFile = "/etc/holdfast/setup-password"

// EnableSetup lets a browser with the password create or join a pool, from the next boot on.
func (s *System) EnableSetup(password string) {
	s.WritePrivate(passwordFile, member.HashPassword(password))
	s.Do("systemctl", "enable", "holdfast-setup.service")
}
