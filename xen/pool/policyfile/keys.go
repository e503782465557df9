package policyfile

import (
	"fmt"
	"strings"

	"holdfast/faults/lex"
	"holdfast/xen/member/setting"
)

const (
	keySite         = "site"
	keyMemory       = "memory"
	keyReserve      = "snapshot-reserve"
	keyRepair       = "repair"
	keyGroup        = "group"
	keyLevel        = "level"
	keyApart        = "apart"
	keySecond       = "second"
	keyBalance      = "balance"
	keyStartOrder   = "start-order"
	keyStartDelay   = "start-delay"
	keyStartTimeout = "start-timeout"

	keyShutdownTimeout = "shutdown-timeout"
	keyResetIfSilent   = "reset-if-silent"
	keySnapshotExpiry  = "snapshot-expiry"

	apartHosts, apartCopies = "hosts", "copies"
	otherSite, sameSite     = "other-site", "same-site"
)

// scope returns what the table of settings calls a kind.
func (k Kind) scope() setting.Scope {
	return map[Kind]setting.Scope{Host: setting.Member, Group: setting.Group, VM: setting.VM}[k]
}

// keysOf returns the keys of a kind in the order of a file. A setting with a field of its own is stored elsewhere.
func keysOf(kind Kind) (names []string) {
	for _, s := range setting.In(kind.scope()) {
		if s.Field == "" {
			names = append(names, s.Name)
		}
	}
	return names
}

// noun is how sentences call a kind.
func (k Kind) noun() string { return k.scope().String() }

func findKey(kind Kind, name string) (*setting.Setting, error) {
	switch s := setting.Find(^setting.Pool, name); {
	case s == nil || s.Field != "":
		return nil, fmt.Errorf("a %v has no setting %q; %s", kind.scope(), name, alternatives(name, keysOf(kind)))
	case s.Scope&kind.scope() == 0:
		return nil, fmt.Errorf("%s is a setting of a %v, not of a %v", name, s.Scope, kind.scope())
	default:
		return s, nil
	}
}

// alternatives names the word that was probably meant, or else all of them.
func alternatives(word string, words []string) string {
	if nearest := lex.Nearest(word, words); nearest != "" {
		return "did you mean " + nearest + "?"
	}
	return "use " + either(words)
}

func either(words []string) string {
	last := len(words) - 1
	return strings.Join(words[:last], ", ") + " or " + words[last]
}

// canonical returns the form in which a value is stored, or "" for one that means the same as no value.
func canonical(kind Kind, name, value string) (string, error) {
	s, err := findKey(kind, name)
	if err != nil {
		return "", err
	}
	value = strings.TrimSpace(value)
	parsed, err := s.Parse(value)
	if err != nil {
		return "", fmt.Errorf("%q is not valid for %s; %w, or %s", value, name, err, setting.Reset)
	}
	return parsed, nil
}
