package raftfsm

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/raftfsm/consumer"
)

// decode checks an operation on consumers, and returns the function that applies it without a machine.
func (o *Operation) decode() (apply func(*consumer.Change) (uint64, error), err error) {
	return func(c *consumer.Change) (uint64, error) {
		d := draft{consumerChange: c}
		o.declaration().apply(&d, o)
		return d.result, d.err
	}, o.check()
}

func TestEachDeclarationIsComplete(t *testing.T) {
	t.Parallel()
	for code, d := range declarations {
		require.True(t, d.kind >= KindMixed && d.kind <= LatestKind && d.check != nil && d.apply != nil, "operation %d", code)
		require.True(t, d.describe != nil || d.traits&(destroys|definesMeters) == 0, "a restore would overlook operation %d", code)
	}
}
