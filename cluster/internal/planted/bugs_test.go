package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// CI doesn't run "make simulate-bugs", so nothing else would notice that a change has outdated a bug.
func TestEachBugStillFitsItsFile(t *testing.T) {
	bugs, err := allBugs()
	require.NoError(t, err)
	require.NotEmpty(t, bugs)
	for _, b := range bugs {
		_, err := b.plant("../../..")
		require.NoError(t, err, b.Name)
	}
}
