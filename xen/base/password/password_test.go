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

const (
	composed   = "p\u00e4ssw\u00f6rd one"
	decomposed = "pa\u0308sswo\u0308rd one"
	mixed      = "pa\u0308ssw\u00f6rd one"
)

func TestInvisibleDifferencesDoNotCount(t *testing.T) {
	hash := Hash(byteOrderMark + mixed)
	for _, typed := range []string{composed, decomposed, byteOrderMark + composed} {
		assert.True(t, Matches(hash, typed), "%+q", typed)
	}
	assert.False(t, Matches(hash, "password one"))
}

func TestHashesOfEarlierReleasesStillMatch(t *testing.T) {
	salt := make([]byte, saltBytes)
	for stored, accepted := range map[string][]string{
		decomposed:               {decomposed, composed},
		mixed:                    {mixed},
		byteOrderMark + composed: {byteOrderMark + composed, composed},
	} {
		hash := encode(salt, derive(stored, salt))
		for _, typed := range accepted {
			assert.True(t, Matches(hash, typed), "%+q for %+q", typed, stored)
		}
	}
}

func TestCheck(t *testing.T) {
	for text, valid := range map[string]bool{
		"ten chars.": true, strings.Repeat("ü", 256): true,
		strings.Repeat("u\u0308", 256): true, strings.Repeat("u\u0308", 9): false, byteOrderMark + "nine char": false,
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
