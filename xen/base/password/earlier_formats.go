package password

import (
	"slices"

	"golang.org/x/text/unicode/norm"
)

// storedForms returns the texts whose hash may have been stored for a password. Earlier releases hashed it as it came.
func storedForms(typed string) []string {
	composed := normalize(typed)
	decomposed := norm.NFD.String(composed)
	forms := []string{composed}
	for _, form := range []string{typed, decomposed, byteOrderMark + composed, byteOrderMark + decomposed} {
		if !slices.Contains(forms, form) {
			forms = append(forms, form)
		}
	}
	return forms
}
