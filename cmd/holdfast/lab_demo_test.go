//go:build linux && !nolab

package main

import (
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/reports"
	"holdfast/xen/lab/certify"
)

// A guest that never came back has given no wrong answer. That proves nothing about its data.
func TestDemoProvesNothingWithoutLastReads(t *testing.T) {
	real := certify.Real{Verdict: string(reports.Linearizable), Answered: 64}
	require.Contains(t, demoVerdict(&real), "writes may have been lost")
	real.ReadBack = true
	require.Contains(t, demoVerdict(&real), "nothing acknowledged was lost")
}
