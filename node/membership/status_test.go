package membership

import (
	"testing"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"
)

// This node was a member at index 10. Another node that has applied less, for example after a
// crash, may still have a configuration from before this node was added.
func TestOnlyALaterConfigurationSaysWhoWasRemoved(t *testing.T) {
	t.Parallel()
	self, other := uuid.New(), uuid.New()
	for name, test := range map[string]struct {
		status Status
		want   bool
	}{
		"applied less":     {Status{Applied: 9, Members: []uuid.UUID{other}}, false},
		"applied the same": {Status{Applied: 10, Members: []uuid.UUID{other}}, true},
		"applied more":     {Status{Applied: 11, Members: []uuid.UUID{other}}, true},
		"has this node":    {Status{Applied: 11, Members: []uuid.UUID{other, self}}, false},
		"no configuration": {Status{Applied: 11}, false},
		"an empty store":   {Status{}, false},
	} {
		require.Equal(t, test.want, test.status.hasRemoved(self, 10), name)
	}
}
