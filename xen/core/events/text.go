package events

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/core/node"
)

// Reason returns an error as one line, without the prefix that only repeats its subject.
func Reason(err error) string {
	text := strings.ReplaceAll(err.Error(), "\n", "; ")
	if _, rest, found := strings.Cut(text, "open the copy of "); found {
		if _, rest, found = strings.Cut(rest, ": "); found {
			text = rest
		}
	}
	return text
}

// List joins names as a sentence does: "a, b and c".
func List(names []string) string {
	switch n := len(names); n {
	case 0:
		return "nothing"
	case 1:
		return names[0]
	default:
		return strings.Join(names[:n-1], ", ") + " and " + names[n-1]
	}
}

// Some is List for a few names, and counts the others.
func Some(names []string) string {
	const most = 5
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return List(names)
}

// numbered matches members and VMs as the engine names them.
var numbered = regexp.MustCompile(`\b(host|member|node|VM) (\d+)\b`)

// Named replaces the engine's numbers in a text with names. It is for the loop.
func Named(n *node.Node, text string) string {
	return numbered.ReplaceAllStringFunc(text, func(found string) string {
		what, digits, _ := strings.Cut(found, " ")
		number, err := strconv.ParseUint(digits, 10, 16)
		switch {
		case err != nil:
			return found
		case what == "VM":
			return n.VMName(model.VMID(number))
		case number <= uint64(model.MaxNode):
			return n.MemberName(model.NodeID(number))
		}
		return found
	})
}

// Sentence turns a reason into a sentence for operators. It is for the loop.
func Sentence(n *node.Node, why string) string { return NamedSentence(Named(n, WithoutProposal(why))) }

// WithoutProposal shortens an error of the pool, which begins with what was proposed. Operators already know that.
func WithoutProposal(why string) string {
	if _, rest, found := strings.Cut(why, " by member "); found {
		_, why, _ = strings.Cut(rest, ": ")
	}
	return why
}

// NamedSentence is Sentence for a reason that has names already.
func NamedSentence(why string) string {
	if why == "" {
		return "The pool does not allow it."
	}
	return strings.ToUpper(why[:1]) + strings.TrimSuffix(why[1:], ".") + "."
}

// RepeatAfter is how long the same error is not reported again.
const RepeatAfter = 10 * time.Minute

// Repeats keeps a recurring error from flooding the events.
type Repeats struct {
	text string
	at   time.Time
}

// Due reports whether an error with this text should be reported now.
func (r *Repeats) Due(text string) bool {
	if text == r.text && time.Since(r.at) < RepeatAfter {
		return false
	}
	*r = Repeats{text, time.Now()}
	return true
}
