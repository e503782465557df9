package todo

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"holdfast/xen/api/refusal"
	"holdfast/xen/testbed/reference"
)

func TestCodesAreUnique(t *testing.T) {
	seen := map[string]bool{}
	for _, k := range catalogue {
		assert.Regexp(t, `^[A-Z]+(_[A-Z]+)*$`, k.Code)
		assert.False(t, seen[k.Code], k.Code)
		seen[k.Code] = true
	}
}

func TestTheCommandQuotesItsSubject(t *testing.T) {
	assert.Equal(t, "holdfast discard-copy 'Mail {member}' --on b", SplitBrain.Item("Mail {member}", "b", "").Command)
	assert.Empty(t, LinkDown.Item("", "b", "").Command)
}

const toDoIntroduction = `# Codes of to-dos and refusals

Scripts should match codes and subjects, because texts may change. Later releases may add codes.

## To-dos

~holdfast status --json~ lists them in ~toDoItems~, the most urgent first. Each has a ~code~ and a ~text~, and where they apply a ~vm~, a ~member~ and the ~command~ that resolves it. ~toDo~ has only the texts, and is all that a daemon of release e5de4e84 or earlier sends.

Below, VM and MEMBER stand for the item's subject. You have to fill in any other word in capitals. Read the text before you run a command: it names the alternatives, and some commands discard data.

| Code | Meaning | Command |
|---|---|---|
`

const refusalIntroduction = `
## Refusals

The answer to a refused command has a ~code~ and a ~text~, the ~vm~ and ~member~ that it is about, and in ~next~ a command that helps, if there is one. The same codes say why an operation waits or has not succeeded. The cause of a temporary refusal may end by itself, so ~--when-ready~ repeats the command.

| Code | Meaning | Temporary | Usual next command |
|---|---|---|---|
`

func TestReference(t *testing.T) {
	command := func(arguments string) string {
		if arguments == "" {
			return ""
		}
		return "~holdfast " + arguments + "~"
	}
	var page strings.Builder
	page.WriteString(toDoIntroduction)
	for _, k := range slices.SortedFunc(slices.Values(catalogue), func(a, b *Kind) int { return strings.Compare(a.Code, b.Code) }) {
		fmt.Fprintf(&page, "| ~%s~ | %s | %s |\n", k.Code, k.meaning, command(k.command))
	}
	page.WriteString(refusalIntroduction)
	for _, code := range slices.Sorted(maps.Keys(refusal.Catalogue)) {
		k, temporary := refusal.Find(code), "no"
		if k.Temporary {
			temporary = "yes"
		}
		fmt.Fprintf(&page, "| ~%s~ | %s | %s | %s |\n", code, k.Meaning, temporary, command(k.Next))
	}
	reference.Check(t, "codes.md", strings.NewReplacer("~", "`", "{vm}", "VM", "{member}", "MEMBER").Replace(page.String()))
}
