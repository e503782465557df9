package bundle

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	v1 "holdfast/xen/api/holdfast/v1"
)

func constant(name string, content []byte, err error) Source {
	return Source{Name: name, Read: func(context.Context) ([]byte, error) { return content, err }}
}

func TestWhatLooksLikeASecretIsRemoved(t *testing.T) {
	for text, want := range map[string]string{
		`config:3: near vncpasswd = "two words" x`:                 `config:3: near vncpasswd = (hidden) x`,
		`vfb = [ 'vnc=1,vncpasswd=abc,keymap=de' ]`:                `vfb = [ 'vnc=1,vncpasswd=(hidden),keymap=de' ]`,
		`{"text":"xl: spicepasswd=\"a b\" is wrong"}`:              `{"text":"xl: spicepasswd=(hidden) is wrong"}`,
		`Post "https://chat.example.org/hooks/4711": EOF`:          `Post "https://chat.example.org/(hidden)": EOF`,
		`iscsi://user:pw@nas/iqn`:                                  `iscsi://(hidden)@nas/iqn`,
		`join hf1-AAAAAAAAAAAAAAAAAAAA_-x, hfc1-BBBBBBBBBBBBBBBBB`: `join hf1-(hidden), hfc1-(hidden)`,
		`"mail.password": "(set)", https://10.0.0.1:9471/`:         `"mail.password": "(set)", https://10.0.0.1:9471/`,
	} {
		f := Collect(t.Context(), []Source{constant("log", []byte(text), errors.New(text))})[0]
		assert.Equal(t, want, string(f.Content))
		assert.Equal(t, want, f.Error)
	}
}

func TestOfALongOutputTheEndIsKept(t *testing.T) {
	content, err := output(t.Context(), []string{"seq", "1000000"})
	require.NoError(t, err)
	assert.LessOrEqual(t, len(content), 2*MaxFileBytes)
	assert.Greater(t, len(content), MaxFileBytes, "or it would not count as truncated")
	assert.True(t, bytes.HasSuffix(content, []byte("\n999999\n1000000\n")))

	_, err = output(t.Context(), []string{"holdfast-no-such-tool"})
	assert.EqualError(t, err, "holdfast-no-such-tool is not installed")
}

func TestSizesAreBounded(t *testing.T) {
	long := bytes.Repeat([]byte(strings.Repeat("-", 1023)+"\n"), MaxFileBytes/1024+1)
	var sources []Source
	for range MaxMemberBytes/MaxFileBytes + 1 {
		sources = append(sources, constant("log", long, nil))
	}
	files := Collect(t.Context(), append(sources, constant("small", []byte("x"), nil)))
	assert.True(t, files[0].Truncated)
	assert.Equal(t, MaxFileBytes-1024, len(files[0].Content), "in whole lines")
	assert.Zero(t, len(files[len(sources)-1].Content))
	assert.NotEmpty(t, files[len(sources)-1].Error)
	assert.Equal(t, "x", string(files[len(sources)].Content))
}

func TestASourceThatHangsHoldsUpNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release, began := make(chan struct{}), time.Now()
		defer close(release)
		hung := Source{Name: "hung", Read: func(context.Context) ([]byte, error) { <-release; return nil, nil }}
		files := Collect(t.Context(), []Source{hung, constant("quick", []byte("x"), nil)})
		assert.Equal(t, Timeout, time.Since(began))
		assert.Equal(t, "it could not be read in time", files[0].Error)
		assert.Equal(t, "x", string(files[1].Content))
	})
}

func TestNoFileLeavesTheBundlesFolder(t *testing.T) {
	assert.Error(t, Write(io.Discard, time.Now(), []*v1.SupportFile{{Name: "../x"}}))
	assert.Equal(t, "member-..%2Fa", Folder("../a"))
}
