package api

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var exampleToken = LoginToken{Pool: "plant", Addresses: []string{"10.0.0.11:9471", "[fd00::1]:9471"}, CA: make([]byte, 32), Secret: "SECRET"}

func TestParseLoginToken(t *testing.T) {
	text := exampleToken.Encode()
	parsed, err := ParseLoginToken(" " + text[:40] + "\r\n" + text[40:] + "\n")
	require.NoError(t, err)
	assert.Equal(t, &exampleToken, parsed)

	named, unpinned := exampleToken, exampleToken
	named.Addresses, unpinned.CA = []string{"example.org:443"}, nil
	for _, bad := range []string{text[:len(text)-4], named.Encode(), unpinned.Encode()} {
		_, err := ParseLoginToken(bad)
		assert.EqualError(t, err, "the token is incomplete; copy the whole line")
	}
	_, err = ParseLoginToken("hf1-" + text[5:])
	assert.ErrorContains(t, err, "holdfast invite user")
}

func FuzzParseLoginToken(f *testing.F) {
	for _, seed := range []string{exampleToken.Encode(), "hfu1-", "hfu1-bnVsbA", ""} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		token, err := ParseLoginToken(text)
		if err != nil {
			return
		}
		again, err := ParseLoginToken(token.Encode())
		require.NoError(t, err)
		assert.Equal(t, token, again)
		assert.Len(t, token.CA, 32)
		assert.NotEmpty(t, token.Addresses)
	})
}
