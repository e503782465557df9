package settings

import (
	"cmp"
	"errors"
	"net"
	"net/mail"
	"strconv"
)

// The ports for mail submission, from RFC 8314.
const (
	submissionPort  = 587
	implicitTLSPort = 465
)

// Address returns the server's host and port.
func (m Mail) Address() string { return net.JoinHostPort(m.Host, strconv.Itoa(m.Port)) }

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
