package ui

import (
	"os"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

// The permission consume can acknowledge events, which someone who only looks doesn't need.
func TestTheLoginSuggestsATokenThatOnlyReads(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("index.html")
	require.NoError(t, err)
	require.Equal(t, "--can read", regexp.MustCompile(`--can [\w,]+`).FindString(string(page)))
}
