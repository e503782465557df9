package settings

import (
	"cmp"
	"crypto/x509"
	"errors"
	"net"
	"net/mail"
	"net/netip"
	"regexp"
	"strconv"
	"strings"
)

// The ports for mail submission, from RFC 8314.
const (
	submissionPort  = 587
	implicitTLSPort = 465
)

var hostName = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9_.-]*$`)

func (m *Mail) parseServer(text string) error {
	m.Host, m.Port = "", 0
	if text == "" {
		return nil
	}
	host, port, err := net.SplitHostPort(text)
	if err != nil {
		host = strings.TrimSuffix(strings.TrimPrefix(text, "["), "]")
	} else if err := parsePort(&m.Port, port); err != nil {
		return err
	}
	if _, err := netip.ParseAddr(host); err != nil && !hostName.MatchString(host) {
		return errors.New("use HOST or HOST:PORT, such as smtp.example.org:587")
	}
	m.Host = host
	return nil
}

// Address returns the server's host and port.
func (m Mail) Address() string { return net.JoinHostPort(m.Host, strconv.Itoa(m.Port)) }

func (m *Mail) parseSecurity(text string) error {
	switch s := Security(text); s {
	case Auto, StartTLS, ImplicitTLS, Unencrypted:
		m.Security = s
		return nil
	}
	return errors.New("use auto, starttls, tls or none")
}

func (m *Mail) parseFrom(text string) error {
	if _, err := mail.ParseAddress(text); err != nil && text != "" {
		return errors.New("use one address, such as holdfast@example.org")
	}
	m.From = text
	return nil
}

func (m *Mail) parseTo(text string) error {
	m.To = nil
	if text == "" {
		return nil
	}
	list, err := mail.ParseAddressList(text)
	if err != nil || len(list) == 0 {
		return errors.New("use addresses with commas between them, such as it@example.org,night-shift@example.org")
	}
	for _, a := range list {
		m.To = append(m.To, a.String())
	}
	return nil
}

func (m *Mail) parseCA(text string) error {
	if text != "" && (strings.Contains(text, "PRIVATE KEY") || !x509.NewCertPool().AppendCertsFromPEM([]byte(text))) {
		return errors.New("use certificates in PEM format, without a private key: holdfast settings --from-file mail.ca=FILE")
	}
	m.CA = text
	return nil
}

// complete fills in the defaults that depend on other keys.
func (m *Mail) complete() {
	if m.Security == ImplicitTLS {
		m.Port = cmp.Or(m.Port, implicitTLSPort)
	}
	m.Port = cmp.Or(m.Port, submissionPort)
	switch {
	case m.Security != Auto:
	case m.Port == implicitTLSPort:
		m.Security = ImplicitTLS
	default:
		m.Security = StartTLS
	}
	if _, err := mail.ParseAddress(m.User); err == nil { // many servers accept no other sender
		m.From = cmp.Or(m.From, m.User)
	}
	if len(m.To) > 0 {
		m.From = cmp.Or(m.From, m.To[0])
	}
}

// sameServer reports whether both settings would give the password to the same server, in the same way.
func (m Mail) sameServer(other Mail) bool {
	return m.Address() == other.Address() && m.Security == other.Security && m.CA == other.CA
}

// check refuses keys that contradict each other.
func (m Mail) check() error {
	if m.Security == Unencrypted && m.Password != "" {
		return errors.New("mail.security=none would send mail.password unencrypted; use starttls or tls, or set mail.password=default")
	}
	return nil
}

// Missing returns the key without which the other mail settings have no effect, or "".
func (m Mail) Missing() string {
	switch {
	case m.Host == "" && len(m.To) > 0:
		return "mail.server"
	case m.Host != "" && len(m.To) == 0:
		return "mail.to"
	case m.User == "" && m.Password != "":
		return "mail.user"
	case m.User != "" && m.Password == "":
		return "mail.password"
	}
	return ""
}
