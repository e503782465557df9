//go:build linux

package helper

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	v1 "holdfast/xen/api/holdfast/v1"
)

const (
	// With soft, a dead server causes errors instead of processes that hang. Locks of NFS 3 would need rpcbind, which is masked.
	nfsOptions = "soft,nolock,nosuid,nodev,noexec,retry=0,timeo=150,retrans=3"
	smbOptions = "soft,nosuid,nodev,noexec,iocharset=utf8,file_mode=0600,dir_mode=0700"
	// maxPasswordBytes fits the buffer of mount.cifs even if it has to double every character, as it does commas.
	maxPasswordBytes = 255

	// mount.cifs passes the share, the user and the domain to the kernel as options, so a comma would start another option.
	serverPattern = `[A-Za-z0-9][A-Za-z0-9._-]*`
	ipv6Pattern   = `[0-9A-Fa-f]*:[0-9A-Fa-f:.]+`
	folderPattern = `[^/\\,"\pC]+`
	userPattern   = `[^/\\,"=%\pC]{1,200}`
)

var (
	smbAddress = regexp.MustCompile(`^//(` + serverPattern + `|` + ipv6Pattern + `)(/` + folderPattern + `)+/?$`)
	nfsAddress = regexp.MustCompile(`^(` + serverPattern + `|\[` + ipv6Pattern + `\]):/(` + folderPattern + `/?)*$`)
	smbUser    = regexp.MustCompile(`^(?:(` + userPattern + `)\\)?(` + userPattern + `)$`)
)

// shareMount says how a share is mounted.
type shareMount struct {
	kind, address, options string
	credentials            string // the text of a file for mount.cifs
}

func parseShare(share *v1.Share) (shareMount, error) {
	address, user, password := share.GetAddress(), share.GetUser(), share.GetPassword()
	isNFS := nfsAddress.MatchString(address)
	wellFormed := (isNFS || smbAddress.MatchString(address)) && !slices.Contains(strings.Split(address, "/"), "..")
	account := smbUser.FindStringSubmatch(user)
	switch {
	case !wellFormed:
		return shareMount{}, errors.New("the address must be //SERVER/SHARE for SMB or SERVER:/PATH for NFS, without commas or quotes")
	case isNFS && user+password != "":
		return shareMount{}, errors.New("an NFS share has no user or password")
	case isNFS:
		return shareMount{kind: "nfs", address: address, options: nfsOptions}, nil
	case user+password == "":
		return shareMount{kind: "cifs", address: address, options: smbOptions + ",guest"}, nil
	case account == nil:
		return shareMount{}, errors.New(`the user must be NAME, DOMAIN\NAME or NAME@DOMAIN`)
	case strings.ContainsAny(password, "\r\n\x00") || len(password) > maxPasswordBytes:
		return shareMount{}, fmt.Errorf("the password must be one line of at most %d bytes", maxPasswordBytes)
	}
	// mount.cifs takes all from the first equal sign to the end of the line as it is, and escapes the password's commas itself.
	credentials := fmt.Sprintf("username=%s\npassword=%s\n", account[2], password)
	if domain := account[1]; domain != "" {
		credentials += "domain=" + domain + "\n"
	}
	return shareMount{kind: "cifs", address: address, options: smbOptions, credentials: credentials}, nil
}

// timedOut matches the error of timeout(1).
var timedOut = regexp.MustCompile(`: (exit status (124|137)|signal: killed):`)

// passwordRefused matches EACCES, EKEYEXPIRED and EKEYREVOKED from mount.cifs.
var passwordRefused = regexp.MustCompile(`mount error\((13|127|128)\)`)

// mountCauses are the likely causes for the messages of mount.cifs and mount.nfs.
var mountCauses = []struct {
	message *regexp.Regexp
	cause   string
}{
	{regexp.MustCompile(`error\(13\)`), "the user or the password is wrong, or that user has no access to the share"},
	{regexp.MustCompile(`error\(12[78]\)`), "the password has expired, or the account is locked"},
	{regexp.MustCompile(`access denied by server|Operation not permitted`), "the server does not export that path to this host"},
	{regexp.MustCompile(`error\([26]\)|No such file or directory`), "the server has no such share or folder"},
	{regexp.MustCompile(`(?i)resolve`), "the server's name is not known"},
	{regexp.MustCompile(`error\(11[0-35]\)|suitable address|timed out|refused|No route|unreachable`), "the server is unreachable"},
	{regexp.MustCompile(`error\(95\)|not supported`), "the server offers no version of the protocol that this host accepts"},
	{regexp.MustCompile(`helper program`), "the package nfs-common or cifs-utils is not installed"},
}

func (s shareMount) explainMount(err error) error {
	if timedOut.MatchString(err.Error()) {
		return fmt.Errorf("%s cannot be mounted: the server is unreachable, or has not answered within %s", s.address, shareTimeout)
	}
	messages := lastMessages(err)
	for _, known := range mountCauses {
		if known.message.MatchString(messages) {
			return fmt.Errorf("%s cannot be mounted: %s (%s)", s.address, known.cause, messages)
		}
	}
	return fmt.Errorf("%s cannot be mounted: %s", s.address, messages)
}

func (s shareMount) explainWrite(err error) error {
	cause := lastMessages(err)
	denied := strings.Contains(cause, "Permission denied")
	switch {
	case timedOut.MatchString(err.Error()):
		cause = "the server has not answered within " + shareTimeout
	case strings.Contains(cause, "Read-only"):
		cause = "the share is read-only"
	case denied && s.kind == "nfs":
		cause = "the server probably squashes root. Export the path with no_root_squash, or let its anonymous user write there"
	case denied:
		cause = "the user may only read it"
	}
	return fmt.Errorf("%s cannot be written to: %s", s.address, cause)
}
