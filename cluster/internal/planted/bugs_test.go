package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// "make simulate-bugs" only runs at night, which is too late to learn that a change has outdated a bug.
func TestEachBugStillFitsItsFile(t *testing.T) {
	bugs, err := allBugs()
	require.NoError(t, err)
	require.NotEmpty(t, bugs)
	for _, b := range bugs {
		_, err := b.plant("../../..")
		require.NoError(t, err, b.Name)
	}
}
