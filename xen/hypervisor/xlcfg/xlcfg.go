// Package xlcfg reads guest configurations as Xen's toolstack xl reads them: xl.cfg(5), xl-disk-configuration(5) and
// xl-network-configuration(5).
//
//	name = "db"; memory = 1024
//	vif = [ 'bridge=xenbr0',
//	        'bridge=xenbr1' ]
//
// Parse gives every text that xl accepts the meaning that it has for xl. It also tolerates some mistakes, because a
// pool may have stored them. Check is for new input: it names the first thing that xl would reject or ignore.
//
// The last of several settings of one name counts, so a configuration can be changed by appending to it. SetNumber and
// its relatives change a setting where it stands.
package xlcfg

import (
	"errors"
	"regexp"
	"strconv"
	"strings"
)

// ErrSyntax is wrapped by the errors of Parse and Check. Their text has the line.
var ErrSyntax = errors.New("this is not a valid xl.cfg(5) configuration")

// Config is a configuration: the values of each setting. One that is no list has one value.
type Config map[string][]string

// Text returns the value of a setting, or nothing.
func (c Config) Text(key string) string {
	if values := c[key]; len(values) > 0 {
		return values[0]
	}
	return ""
}

// Number returns the value of a setting, or otherwise if that is missing, negative or no number.
func (c Config) Number(key string, otherwise uint64) uint64 {
	if n, ok := integer(c.Text(key)); ok && n >= 0 {
		return uint64(n)
	}
	return otherwise
}

// Bool returns the value of a setting for which every number but 0 is true, or otherwise if it is missing or no number.
func (c Config) Bool(key string, otherwise bool) bool {
	if n, ok := integer(c.Text(key)); ok {
		return n != 0
	}
	return otherwise
}

// cInteger is the syntax of C's strtol with base 0. Go's has more: underscores, 0b and 0o.
var cInteger = regexp.MustCompile(`^[ \t\n\v\f\r]*([+-]?(?:0[xX][0-9a-fA-F]+|[0-9]+))$`)

// integer reads a decimal, octal or hexadecimal number.
func integer(text string) (n int64, ok bool) {
	match := cInteger.FindStringSubmatch(text)
	if match == nil {
		return 0, false
	}
	n, err := strconv.ParseInt(match[1], 0, 64)
	return n, err == nil
}

// Option returns one part of a value such as mac=00:16:3e:00:00:01,bridge=xenbr0. As for xl, the last part with the
// key counts, and a part with a space before its equals sign has another key.
func Option(value, key string) (option string, there bool) {
	for part := range strings.SplitSeq(value, ",") {
		if name, text, _ := strings.Cut(strings.TrimLeft(part, " "), "="); name == key {
			option, there = strings.TrimSpace(text), true
		}
	}
	return option, there
}

var quoter = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`, "\r", `\r`)

// Quote returns a value as a configuration has it.
func Quote(value string) string { return `"` + quoter.Replace(value) + `"` }
