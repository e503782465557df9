package access

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

// Earlier releases have added users whose names differ only in case.
func TestSpellingKeepsExistingUsersApart(t *testing.T) {
	d := users{List: []User{{Name: "anna"}, {Name: "Anna"}, {Name: "Ward"}}}
	for typed, want := range map[string]string{"anna": "anna", "Anna": "Anna", "ward": "Ward", "WARD": "Ward"} {
		assert.Equal(t, want, d.named(d.spelling(typed)).Name)
	}
	assert.Nil(t, d.named(d.spelling("ANNA")), "it could be either")
}
