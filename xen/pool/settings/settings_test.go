package settings

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/xen/member/setting"
)

func TestDefaults(t *testing.T) {
	v := Parse(map[string]string{"alert.after": "from a later release"})
	require.Equal(t, Alert{time.Minute, 24 * time.Hour, 4 * time.Hour}, v.Alert)
	require.Equal(t, Report{true, 7, 0}, v.Report)
	require.Equal(t, Remote{false, 9471, 12 * time.Hour}, v.Remote)
	require.False(t, v.Notifies())
}

func TestMailServer(t *testing.T) {
	for _, c := range []struct{ server, security, want string }{
		{"smtp.example.org", "auto", "smtp.example.org:587 starttls"},
		{"smtp.example.org:465", "auto", "smtp.example.org:465 tls"},
		{"smtp.example.org", "tls", "smtp.example.org:465 tls"},
		{"192.0.2.1:25", "none", "192.0.2.1:25 none"},
		{"2001:db8::1", "auto", "[2001:db8::1]:587 starttls"},
	} {
		m := Parse(map[string]string{"mail.server": c.server, "mail.security": c.security}).Mail
		assert.Equal(t, c.want, m.Address()+" "+string(m.Security))
	}
}

func TestInvalidValues(t *testing.T) {
	for _, c := range []struct{ key, value, want string }{
		{"mail.sever", "x", `no setting "mail.sever"`},
		{"mail.server", "smtp.example.org:0", "a port from 1"},
		{"mail.server", "a b", "HOST:PORT"},
		{"mail.to", "it", "commas"},
		{"mail.to", "it@example.org\r\nBcc: x@example.org", "one line"},
		{"mail.from", "a@example.org, b@example.org", "one address"},
		{"mail.ca", "/etc/ca.pem", "--from-file"},
		{"webhook.url", "chat.example.org/hook", "https://"},
		{"alert.after", "60", "from 1s to 1h"},
		{"alert.repeat", "1s", "or off"},
		{"report.at", "25:00", "07:00"},
		{"time-zone", "Nowhere/Else", "Europe/Berlin"},
		{"remote.enabled", "yes", "on or off"},
	} {
		_, err := apply(nil, map[string]string{c.key: c.value})
		assert.ErrorContains(t, err, c.want)
	}
}

// storedFormat1 must stay readable.
const storedFormat1 = `{"format":1,"values":{"mail.password":"s3cr3t","mail.to":"it@example.org","of.a-later-release":"s3cr3t","report.at":"off"}}`

func TestChangeKeepsWhatItDoesNotName(t *testing.T) {
	var d document
	require.NoError(t, json.Unmarshal([]byte(storedFormat1), &d))
	set, err := apply(d.Values, map[string]string{"mail.password": Hidden, "report.at": Default, "mail.from": "plant@example.org"})
	require.NoError(t, err)
	require.Equal(t, map[string]string{
		"mail.password": "s3cr3t", "mail.to": "it@example.org", "of.a-later-release": "s3cr3t", "mail.from": "plant@example.org",
	}, set)

	v := Parse(set)
	require.Equal(t, "mail.server", v.Mail.Missing())
	shown, customized := show(set)
	require.Equal(t, []string{"mail.from", "mail.password", "mail.to"}, customized)
	encoded, err := json.Marshal(v)
	require.NoError(t, err)
	require.NotContains(t, fmt.Sprintf("%v %+v %#v %s %v", shown, v, v, encoded, Describe(set)), "s3cr3t")
}

func TestStoredPasswordGoesToNoOtherServer(t *testing.T) {
	stored := map[string]string{"mail.server": "smtp.example.org", "mail.password": "s3cr3t"}
	for _, c := range []struct {
		changes map[string]string
		allowed bool
	}{
		{map[string]string{"mail.server": "other.example.org"}, false},
		{map[string]string{"mail.server": "smtp.example.org:25", "mail.password": Hidden}, false},
		{map[string]string{"mail.security": "tls"}, false},
		{map[string]string{"mail.server": "smtp.example.org:587", "mail.password": Hidden}, true},
		{map[string]string{"mail.server": "other.example.org", "mail.password": "s3cr3t"}, true},
		{map[string]string{"mail.server": "other.example.org", "mail.password": Default}, true},
	} {
		_, err := apply(stored, c.changes)
		assert.Equal(t, c.allowed, err == nil, "%v: %v", c.changes, err)
	}
	assert.False(t, Mail{CA: "one"}.sameServer(Mail{CA: "another"}))
}

func TestMuteAndWrongClocks(t *testing.T) {
	from := time.Date(2027, 1, 4, 0, 0, 0, 0, time.UTC)
	m := Mute{From: from, Until: from.Add(time.Hour)}
	for offset, want := range map[time.Duration]bool{-24 * time.Hour: false, -time.Minute: true, 59 * time.Minute: true, time.Hour: false} {
		assert.Equal(t, want, m.inEffect(from.Add(offset)), offset)
	}
}

func FuzzApply(f *testing.F) {
	keys := setting.In(setting.Pool)
	f.Add(uint8(1), "[::1]:25")
	f.Add(uint8(2), `"IT" <it@example.org>, b@example.org`)
	f.Fuzz(func(t *testing.T, i uint8, value string) {
		if set, err := apply(nil, map[string]string{keys[int(i)%len(keys)].Name: value}); err == nil {
			v := Parse(set)
			require.NotNil(t, v.Zone)
			require.Positive(t, v.Alert.After)
			require.Positive(t, v.Mail.Port)
		}
	})
}
