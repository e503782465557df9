package access

import (
	"context"
	"strings"
)

// namedInAnyCase returns the names that differ from one in nothing but case. Earlier releases have allowed several.
func (d *users) namedInAnyCase(name string) (names []string) {
	for _, u := range d.List {
		if strings.EqualFold(u.Name, name) {
			names = append(names, u.Name)
		}
	}
	return names
}

// MarkFirstPassword tells the other members that an account has this machine's set-up password. An earlier release has not recorded
// that, or has dropped the mark when it wrote the passwords.
func (m *Manager) MarkFirstPassword(ctx context.Context) error {
	for key, a := range m.State().passwords.Accounts {
		if a.First || !m.isSetupPassword(a.Hash) {
			continue
		}
		return m.changePasswords(ctx, func(_ *users, accounts map[string]account) error {
			current := accounts[key]
			current.First = m.isSetupPassword(current.Hash)
			accounts[key] = current
			return nil
		})
	}
	return nil
}
