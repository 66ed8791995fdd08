package archive

import (
	"testing"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"
)

// This is fakes_release_test.go for version 0.6.0, which reads only names, and never looks at the place at a start.

func completeConfig(*Config) {}

func progressAfterRestore(all catalog, _ *folder, _ uint64) Progress {
	return Progress{Seen: all.positions()}
}

func listed(t testing.TB, p *memoryPlace) catalog {
	all, err := readCatalog(t.Context(), p, "")
	require.NoError(t, err)
	return all
}

func (n *fakeNode) yieldsTo(*testing.T) uuid.UUID { return uuid.Nil }
