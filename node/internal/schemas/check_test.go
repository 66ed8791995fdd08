package schemas

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/internal/part"
	"github.com/oncelog/oncelog/raftfsm/store"
)

func TestANewNodeCatchesUpBeforeItsFirstCheck(t *testing.T) {
	cluster := &part.Funcs{CatchUpFunc: func(context.Context) error { return oncelog.ErrUnavailable }}
	r := &Registry{Cluster: cluster, Store: emptyStore{}}
	r.Incomplete.Store(true)
	check := func(topic string) error {
		return r.Check(t.Context(), []oncelog.Event{{Topic: topic, Payload: []byte("{}")}})
	}
	require.ErrorIs(t, check("closed"), oncelog.ErrNotApplied)

	cluster.CatchUpFunc = func(context.Context) error {
		r.Replace(map[string][]byte{"closed": []byte("false")})
		return nil
	}
	require.ErrorIs(t, check("closed"), oncelog.ErrInvalid)

	cluster.CatchUpFunc = func(context.Context) error { return oncelog.ErrUnavailable }
	require.NoError(t, check("open"), "once is enough")
}

type emptyStore struct{}

func (emptyStore) ConfirmRetry(*oncelog.Event) (store.Outcome, bool, error) {
	return store.Outcome{}, false, nil
}
