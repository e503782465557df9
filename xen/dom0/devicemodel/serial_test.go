package devicemodel

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSecondPortIsOpenOnlyWithItsInterrupt(t *testing.T) {
	isOpen := func(m *Model) bool {
		open, err := m.secondPortIsOpen()
		require.NoError(t, err)
		return open
	}
	require.False(t, isOpen(startQEMU(t, "-serial", "null")), "there is no such port")

	m := startQEMU(t, "-serial", "null", "-serial", "null")
	require.False(t, isOpen(m))
	_, err := m.human("o /b 0x2f9 5") // as Linux does when a program opens the port
	require.NoError(t, err)
	require.True(t, isOpen(m))
}
