package backend

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/scenarios"
	"holdfast/scenarios/library"
)

// No script is left out silently: the guide counts those that run, and the others by their reason.
func TestGuideAccountsForEveryScript(t *testing.T) {
	guide, err := os.ReadFile("../README.md")
	require.NoError(t, err)
	names, supported, byReason := library.List(), 0, map[error]int{}
	for _, name := range names {
		s, err := library.Get(name)
		require.NoError(t, err)
		if err := (Daemons{}).Supports(s); err != nil {
			byReason[errors.Unwrap(err)]++
		} else {
			supported++
		}
	}
	want := []string{fmt.Sprintf("%d of the library's %d scripts", supported, len(names))}
	for reason, n := range byReason {
		want = append(want, fmt.Sprintf("| %d | %v |", n, reason))
	}
	for _, text := range want {
		assert.True(t, bytes.Contains(guide, []byte(text)), "the guide does not say: %s", text)
	}
}

func TestUnsupportedScriptIsRefused(t *testing.T) {
	s, err := library.Get("shared/vm-hang")
	require.NoError(t, err)
	_, err = Daemons{}.Run(t.Context(), s, scenarios.Options{})
	require.ErrorIs(t, err, errHungGuest)
}
