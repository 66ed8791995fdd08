package membership

import (
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// Raft compares two logs by the terms of their last entries. After a recovery has appended an entry
// to both logs, the comparison must have the same result.
func TestRecoveryTermsKeepTheOrderOfLogs(t *testing.T) {
	t.Parallel()
	c := raft.Configuration{Servers: []raft.Server{{ID: "a", Address: "a"}, {ID: "b", Address: "b"}}}
	other := raft.Configuration{Servers: []raft.Server{{ID: "b", Address: "b"}}}
	require.Less(t, recoveryTerm(3, c), recoveryTerm(4, c))
	require.NotEqual(t, recoveryTerm(4, c), recoveryTerm(4, other))
	require.Greater(t, recoveryTerm(1, c), uint64(1<<32), "no election reaches it")
	require.Greater(t, recoveryTerm(recoveryTerm(1, c), c), recoveryTerm(1, c)+1<<32)
}
