package access

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
)

// A request in progress is only rejected if its own root token is dropped, not if another one is.
func TestARootTokenOutlivesAnother(t *testing.T) {
	valid, drop := context.WithCancel(t.Context())
	known := true
	g := NewRootToken(valid, func() bool { return known })
	require.False(t, g.Denied())
	drop()
	require.True(t, g.Ended())
	require.False(t, g.Denied(), "the token is still accepted")
	known = false
	require.True(t, g.Denied())
}
