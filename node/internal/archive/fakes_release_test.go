package archive

import (
	"testing"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"
)

// The fakes also run in earlier releases (see testdata/record). This file has what differs between the releases.

func completeConfig(c *Config) {
	c.FullEvery, c.VerifyFull = day, verifyFakeState
	c.IdentifyFull = identifyFakeState
}

func progressAfterRestore(all catalog, from *folder, entry uint64) Progress {
	origin := all.seenBy(from, entry)
	origin.IsNewUndo = entry < origin.SeenEntries[from.name()]
	return Progress{Origin: origin}
}

func listed(t testing.TB, p *memoryPlace) catalog {
	t.Helper()
	all, err := readCatalog(t.Context(), p, "")
	require.NoError(t, err)
	require.NoError(t, (&examiner{place: watch(p)}).examine(t.Context(), all))
	return all
}

// successor returns what the node would find if it started now.
func (n *fakeNode) successor(t *testing.T) *Successor {
	s, err := NewCopier(n.Config).FindSuccessor(t.Context())
	require.NoError(t, err)
	return s
}

// yieldsTo returns the id of the node's successor, or uuid.Nil.
func (n *fakeNode) yieldsTo(t *testing.T) uuid.UUID {
	if s := n.successor(t); s != nil {
		return s.Log
	}
	return uuid.Nil
}
