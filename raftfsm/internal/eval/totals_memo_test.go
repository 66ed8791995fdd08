package eval

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// askMemo asks a question about the least and the greatest key of a width, and returns how often the memo has had to ask.
func askMemo(t *testing.T, m *memo, question, width, events int) (asked int) {
	t.Helper()
	keys, want, got := make([]uint64, events), make([]uint32, events), make([]uint32, events)
	for j := range keys {
		keys[j] = uint64(j%2) * (1<<width - 1)
		want[j] = uint32(keys[j]) * uint32(1+question)
	}
	m.answer(question, got, keys, width, func(j int) uint32 {
		asked++
		return want[j]
	})
	require.Equal(t, want, got)
	return asked
}

func TestAMemoAnswersWithAndWithoutArrays(t *testing.T) {
	t.Parallel()
	const many = memoEntries / cellsPerEvent
	m := new(memo)
	for _, c := range []struct {
		width, events int
		hasArray      bool
	}{{memoBits, many, true}, {memoBits, many - 1, false}, {memoBits + 1, 2 * many, false}, {63, many, false}, {1, 2, true}} {
		m.forget()
		require.Equal(t, 2, askMemo(t, m, 0, c.width, c.events), c)
		require.Zero(t, askMemo(t, m, 0, c.width, 2), c)
		require.Equal(t, c.hasArray, m.arrays[0] != nil, c)
	}
}

func TestTheArraysOfAMemoShareItsCells(t *testing.T) {
	t.Parallel()
	const many = memoEntries / cellsPerEvent
	m := new(memo)
	for range 2 {
		m.forget()
		for question := range 3 {
			require.Equal(t, 2, askMemo(t, m, question, memoBits-1, many))
		}
		require.NotNil(t, m.arrays[1])
		require.Nil(t, m.arrays[2])
		askMemo(t, m, 0, memoBits, many) // Keys get wider with each new window.
	}
}
