package api

import "holdfast/xen/api/refusal"

// Temporary reports whether the cause of a refusal with a code may end by itself, so that it makes sense to repeat the command.
func Temporary(code string) bool { return refusal.Find(code).Temporary }
