package raftfsm

import (
	"encoding/hex"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// These are the bytes in existing logs and stores.
func TestSchemasAndErasuresGolden(t *testing.T) {
	t.Parallel()
	erasure := NewErasure(ErasurePlan{Events: []store.ErasedEvent{{ID: 7, Topic: 2}}, Expired: true, By: "a", Reason: "bc"})
	require.Equal(t, "01"+"0161"+"026263"+"0000000000000007"+"00000002", hex.EncodeToString(erasure.Argument))
	require.Equal(t, "02612a"+"7b7d", hex.EncodeToString(NewSchema("a*", []byte("{}")).Argument))
	require.Equal(t, []Kind{6, 7}, []Kind{kindOf([]Operation{NewSchema("a", nil)}), kindOf([]Operation{erasure})})

	all := Erasures{Index: 9, Count: 3, Recent: []oncelog.ErasureRecord{{At: time.Unix(0, 5).UTC(), By: "a", Count: 1}}}
	require.Equal(t, "0000000000000009"+"0000000000000003"+"0000000000000005"+"0000000000000001"+"0161"+"00", hex.EncodeToString(all.encode()))
	decoded, err := decodeErasures(all.encode())
	require.NoError(t, err)
	require.Equal(t, all, decoded)
}

func TestBadSchemasAndErasuresAreRefused(t *testing.T) {
	t.Parallel()
	for name, o := range map[string]Operation{
		"no topic":       NewSchema("", []byte("{}")),
		"a large schema": NewSchema("a", make([]byte, maxSchemaBytes+1)),
		"no flags":       {Code: EraseEvents},
		"a cut text":     {Code: EraseEvents, Argument: []byte{0, 5, 'a'}},
		"a cut event":    {Code: EraseEvents, Argument: []byte{0, 0, 0, 1}},
		"the position 0": NewErasure(ErasurePlan{Events: []store.ErasedEvent{{}}}),
		"no order":       NewErasure(ErasurePlan{Events: []store.ErasedEvent{{ID: 2}, {ID: 1}}}),
	} {
		_, err := Decode(EncodeOperations(operationsOf(nodeA, 1, 1, 1, o)))
		require.ErrorIs(t, err, ErrBadCommand, name)
	}
}

func TestSchemasAndErasuresAreLimited(t *testing.T) {
	t.Parallel()
	require.Equal(t,
		[]int{oncelog.MaxSchemas, oncelog.MaxSchemaBytes, oncelog.MaxErased, oncelog.RecentErasures},
		[]int{maxSchemas, maxSchemaBytes, maxErased, recentErasures})
	m, _, err := decodeMetadata(nil)
	require.NoError(t, err)
	operate := func(o Operation) error {
		m.index++
		_, _, err := m.operate([]Operation{o}, nil)
		return err
	}
	for i := range maxSchemas {
		require.NoError(t, operate(NewSchema(fmt.Sprint(i), []byte("true"))))
	}
	require.ErrorIs(t, operate(NewSchema("another", []byte("true"))), ErrTooManySchemas)
	require.NoError(t, operate(NewSchema("0", []byte("false"))))

	for i := range recentErasures + 1 {
		require.NoError(t, operate(NewErasure(ErasurePlan{Reason: fmt.Sprint(i)})))
	}
	require.Len(t, m.erasures.Recent, recentErasures)
	require.Equal(t, fmt.Sprint(recentErasures), m.erasures.Recent[0].Reason)
}
