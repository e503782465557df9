package settings

import (
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

const (
	// Default is the value that removes a key. An empty value does the same.
	Default = "default"
	// Hidden is shown in place of a secret that is set.
	Hidden = "(set)"

	maxLine = 2000 // bytes in a value other than mail.ca
)

// key is one setting. The errors of parse say what is expected, and never repeat the value.
type key struct {
	name      string
	fallback  string
	hidden    bool // it is secret, or too long to show
	multiline bool
	parse     func(v *Values, text string) error
}

var keys = []key{
	{name: "mail.server", parse: func(v *Values, s string) error { return v.Mail.parseServer(s) }},
	{name: "mail.security", fallback: string(Auto), parse: func(v *Values, s string) error { return v.Mail.parseSecurity(s) }},
	{name: "mail.from", parse: func(v *Values, s string) error { return v.Mail.parseFrom(s) }},
	{name: "mail.to", parse: func(v *Values, s string) error { return v.Mail.parseTo(s) }},
	{name: "mail.user", parse: func(v *Values, s string) error { v.Mail.User = s; return nil }},
	{name: "mail.password", hidden: true, parse: func(v *Values, s string) error { v.Mail.Password = Secret(s); return nil }},
	{name: "mail.ca", hidden: true, multiline: true, parse: func(v *Values, s string) error { return v.Mail.parseCA(s) }},
	{name: "webhook.url", hidden: true, parse: func(v *Values, s string) error { return parseURL(&v.WebhookURL, s) }},
	{name: "heartbeat.url", hidden: true, parse: func(v *Values, s string) error { return parseURL(&v.HeartbeatURL, s) }},
	{name: "alert.after", fallback: "60s", parse: func(v *Values, s string) error { return parseDuration(&v.Alert.After, s, "1s", "1h") }},
	{name: "alert.repeat", fallback: "24h", parse: parseRepeat},
	{name: "alert.quiet", fallback: "4h", parse: func(v *Values, s string) error { return parseDuration(&v.Alert.Quiet, s, "1m", "720h") }},
	{name: "report.at", fallback: "07:00", parse: parseReport},
	{name: "time-zone", fallback: "local", parse: parseZone},
	{name: "remote.enabled", fallback: "off", parse: func(v *Values, s string) error { return parseSwitch(&v.Remote.Enabled, s) }},
	{name: "remote.port", fallback: "9471", parse: func(v *Values, s string) error { return parsePort(&v.Remote.Port, s) }},
	{name: "remote.session", fallback: "12h", parse: func(v *Values, s string) error { return parseDuration(&v.Remote.Session, s, "1m", "720h") }},
}

func find(name string) (key, error) {
	names := []string{"failure-detection"}
	for _, k := range keys {
		if k.name == name {
			return k, nil
		}
		names = append(names, k.name)
	}
	return key{}, fmt.Errorf("there is no setting %.40q; use %s", name, strings.Join(names, ", "))
}

func (k key) display(text string) string {
	if k.hidden {
		return Hidden
	}
	return text
}

func (k key) check(text string) error {
	var err error
	switch {
	case !utf8.ValidString(text) || !k.multiline && strings.ContainsFunc(text, unicode.IsControl):
		err = errors.New("use one line of text")
	case !k.multiline && len(text) > maxLine:
		err = fmt.Errorf("use at most %d bytes", maxLine)
	default:
		err = k.parse(new(Values), text)
	}
	switch {
	case err == nil:
		return nil
	case k.hidden || strings.Contains(text, "://"): // a URL in the wrong place may have a password
		return fmt.Errorf("the value of %s is not valid; %w", k.name, err)
	}
	return fmt.Errorf("%.80q is not valid for %s; %w", text, k.name, err)
}

func parseURL(field *Secret, text string) error {
	if u, err := url.Parse(text); text != "" && (err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "") {
		return errors.New("use a URL that starts with https:// or http://")
	}
	*field = Secret(text)
	return nil
}

func parseDuration(field *time.Duration, text, least, most string) error {
	low, _ := time.ParseDuration(least)
	high, _ := time.ParseDuration(most)
	d, err := time.ParseDuration(text)
	if err != nil || d < low || d > high {
		return fmt.Errorf("use a time from %s to %s", least, most)
	}
	*field = d
	return nil
}

func parseRepeat(v *Values, text string) error {
	if text == "off" {
		v.Alert.Repeat = 0
	} else if err := parseDuration(&v.Alert.Repeat, text, "5m", "168h"); err != nil {
		return fmt.Errorf("%w, or off", err)
	}
	return nil
}

func parseReport(v *Values, text string) error {
	if text == "off" {
		v.Report = Report{}
		return nil
	}
	at, err := time.Parse("15:04", text)
	if err != nil {
		return errors.New("use a time of day such as 07:00, or off")
	}
	v.Report = Report{Enabled: true, Hour: at.Hour(), Minute: at.Minute()}
	return nil
}

func parseZone(v *Values, text string) error {
	if text == "local" {
		v.Zone = time.Local
		return nil
	}
	zone, err := time.LoadLocation(text)
	if err != nil {
		return errors.New("use a name from /usr/share/zoneinfo such as Europe/Berlin, or local")
	}
	v.Zone = zone
	return nil
}

func parseSwitch(field *bool, text string) error {
	if text != "on" && text != "off" {
		return errors.New("use on or off")
	}
	*field = text == "on"
	return nil
}

func parsePort(field *int, text string) error {
	port, err := strconv.ParseUint(text, 10, 16)
	if err != nil || port == 0 {
		return errors.New("use a port from 1 to 65535")
	}
	*field = int(port)
	return nil
}
