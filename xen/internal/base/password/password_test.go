package password

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

// foreign is the hash of "correct horse" that argon2-cffi, a binding of the reference implementation, has computed.
const foreign = "$argon2id$v=19$m=19456,t=2,p=1$jB6zzuSbT/dkImov7afPpA$Efew0/qnuNpgd/lbmMt8DXhC78nAvSKZnnPsuDlfGEM"

func TestMatches(t *testing.T) {
	hash := Hash("correct horse")
	assert.NotEqual(t, hash, Hash("correct horse"), "each has its own salt")
	assert.True(t, Matches(hash, "correct horse"))
	assert.True(t, Matches(foreign, "correct horse"))
	assert.False(t, Matches(hash, "correct horse "))
	assert.False(t, Matches("", ""))
}

func TestCheck(t *testing.T) {
	for text, valid := range map[string]bool{
		"ten chars.": true, strings.Repeat("ü", 256): true,
		strings.Repeat("ü", 9): false, strings.Repeat("x", 257): false, "with\ta tabulator": false, "Latin-1 p\xe4ssword": false,
	} {
		assert.Equal(t, valid, Check(text) == nil, text)
	}
}

func FuzzCheckHash(f *testing.F) {
	for _, seed := range []string{foreign, "", prefix + "$", foreign + "\n", foreign[len(prefix):], strings.Replace(foreign, "19456", "4194304", 1)} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, hash string) {
		if CheckHash(hash) == nil {
			assert.Regexp(t, `^\$argon2id\$v=19\$m=19456,t=2,p=1\$[\w+/]{22}\$[\w+/]{43}$`, hash)
		}
	})
}
