package policyfile

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"holdfast/engine/model"
	"holdfast/faults/lex"
)

const (
	keySite         = "site"
	keyMemory       = "memory"
	keyRepair       = "repair"
	keyGroup        = "group"
	keyLevel        = "level"
	keyApart        = "apart"
	keySecond       = "second"
	keyBalance      = "balance"
	keyStartOrder   = "start-order"
	keyStartDelay   = "start-delay"
	keyStartTimeout = "start-timeout"

	apartHosts, apartCopies = "hosts", "copies"
	otherSite, sameSite     = "other-site", "same-site"
)

// reset is the value that removes any key.
const reset = "default"

// key is a setting. parse returns the canonical form of a value, "" for one that means the same as no value, or what to use instead.
type key struct {
	name  string
	kinds []Kind
	parse func(string) (string, error)
}

// keys are in the order of a file.
var keys = []key{
	{keySite, []Kind{Host}, parseName},
	{keyMemory, []Kind{Host}, parseMemory},
	{keyGroup, []Kind{VM}, parseName},
	{keyLevel, []Kind{Group}, oneOf("none", "restart", "ha", "ft")},
	{keyApart, []Kind{Group}, oneOf(apartHosts, apartCopies)},
	{keySecond, []Kind{Group, VM}, oneOf(otherSite, sameSite, "any")},
	{keyBalance, []Kind{Group, VM}, parseSwitch},
	{keyStartOrder, []Kind{Group, VM}, parseStartOrder},
	{keyStartDelay, []Kind{Group, VM}, parseWait},
	{keyStartTimeout, []Kind{Group, VM}, parseWait},
	{keyRepair, []Kind{Host, Group, VM}, parseRepair},
}

func keysOf(kind Kind) (names []string) {
	for _, k := range keys {
		if slices.Contains(k.kinds, kind) {
			names = append(names, k.name)
		}
	}
	return names
}

// noun is how sentences call a kind.
func (k Kind) noun() string {
	if k == VM {
		return "VM"
	}
	return string(k)
}

func findKey(kind Kind, name string) (key, error) {
	i := slices.IndexFunc(keys, func(k key) bool { return k.name == name })
	switch {
	case i < 0:
		return key{}, fmt.Errorf("a %s has no setting %q; %s", kind.noun(), name, alternatives(name, keysOf(kind)))
	case !slices.Contains(keys[i].kinds, kind):
		return key{}, fmt.Errorf("%s is a setting of a %s, not of a %s", name, keys[i].kinds[0].noun(), kind.noun())
	}
	return keys[i], nil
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

func canonical(kind Kind, name, value string) (string, error) {
	k, err := findKey(kind, name)
	if value = strings.TrimSpace(value); err != nil || value == reset {
		return "", err
	}
	parsed, err := k.parse(value)
	if err != nil {
		return "", fmt.Errorf("%q is not valid for %s; %w, or %s", value, name, err, reset)
	}
	return parsed, nil
}

func oneOf(words ...string) func(string) (string, error) {
	return func(value string) (string, error) {
		if value = strings.ToLower(value); slices.Contains(words, value) {
			return value, nil
		}
		return "", errors.New("use " + strings.Join(words, ", "))
	}
}

var validName = regexp.MustCompile(`^[\pL\pN][\pL\pM\pN._-]{0,62}$`)

// parseName is for the names of sites and groups.
func parseName(value string) (string, error) {
	switch {
	case value == "none":
		return "", nil
	case !validName.MatchString(value):
		return "", errors.New("use a name of up to 63 letters, digits, dots, hyphens and underscores")
	}
	return value, nil
}

func parseSwitch(value string) (string, error) {
	switch strings.ToLower(value) {
	case "on", "true":
		return "on", nil
	case "off", "false":
		return "off", nil
	}
	return "", errors.New("use on, off")
}

const maxStartOrder = 1000

func parseStartOrder(value string) (string, error) {
	if value == "none" {
		return "", nil
	}
	n, err := strconv.Atoi(value)
	if err != nil || n < 1 || n > maxStartOrder {
		return "", fmt.Errorf("use a number from 1 to %d", maxStartOrder)
	}
	return strconv.Itoa(n), nil
}

func parseWait(value string) (string, error) {
	d, err := time.ParseDuration(value)
	if err != nil || d < 0 || d > time.Hour || d%time.Second != 0 {
		return "", errors.New("use whole seconds up to an hour, such as 30s or 5m")
	}
	return formatDuration(d), nil
}

// formatDuration uses the largest unit that needs no fraction.
func formatDuration(d time.Duration) string {
	switch {
	case d != 0 && d%time.Hour == 0:
		return fmt.Sprintf("%dh", d/time.Hour)
	case d != 0 && d%time.Minute == 0:
		return fmt.Sprintf("%dm", d/time.Minute)
	}
	return fmt.Sprintf("%ds", d/time.Second)
}

func parseRepair(value string) (string, error) {
	if word, err := oneOf("auto", "always", "never")(value); err == nil {
		return word, nil
	}
	d, err := time.ParseDuration(value)
	if err != nil || d <= 0 || d > model.MaxMTBF || d%time.Second != 0 {
		return "", errors.New("use auto, always, never, a mean time between failures from 1s to 8760h")
	}
	return formatDuration(d), nil
}

// size has units of 1024, however they are spelled, as in xl's configurations and in the status.
var size = regexp.MustCompile(`^(?i)([0-9]+(?:\.[0-9]+)?) ?([MGT])(?:i?B)?$`)

// mebibytes returns 0 for anything but a valid size.
func mebibytes(value string) uint32 {
	parts := size.FindStringSubmatch(value)
	if parts == nil {
		return 0
	}
	n, err := strconv.ParseFloat(parts[1], 64)
	if n *= float64(int(1) << (10 * strings.Index("MGT", strings.ToUpper(parts[2])))); err != nil || n > model.MaxMemory {
		return 0
	}
	return uint32(n)
}

func parseMemory(value string) (string, error) {
	switch mib := mebibytes(value); {
	case value == "auto":
		return "", nil
	case mib == 0:
		return "", errors.New("use a size with its unit, such as 60GiB")
	case mib%1024 == 0:
		return fmt.Sprintf("%dGiB", mib/1024), nil
	default:
		return fmt.Sprintf("%dMiB", mib), nil
	}
}
