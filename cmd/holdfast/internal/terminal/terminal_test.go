package terminal

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOnlyOwnSequencesReachTheTerminal(t *testing.T) {
	const text = "\x1b[31mgrün\x1b[0m\t\x1b[8m\r\u009b\u202e\x9b\r\n"
	for colour, want := range map[bool]string{true: "\x1b[31mgrün\x1b[0m", false: `\u001b[31mgrün\u001b[0m`} {
		var screen strings.Builder
		w := Escaping(&screen, colour)
		fmt.Fprint(w, text)
		ReplaceLine(w, "\x1b[A")
		require.Equal(t, want+"\t"+`\u001b[8m\u000d\u009b\u202e`+"\ufffd\r\n\r\x1b[K"+`\u001b[A`, screen.String())
	}
}

func TestEscapedJSONMeansTheSame(t *testing.T) {
	const text = "\u009b\u202e\U000e0001"
	var got string
	require.NoError(t, json.Unmarshal([]byte(Escape(`"`+text+`"`)), &got))
	require.Equal(t, text, got)
}
