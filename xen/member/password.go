package member

import "holdfast/xen/internal/base/password"

// CheckPassword returns why a text cannot be the set-up password of a machine, or nil.
func CheckPassword(text string) error { return password.Check(text) }

// HashPassword returns the form in which a machine stores its set-up password: an argon2id PHC string with a random salt.
func HashPassword(text string) string { return password.Hash(text) }
