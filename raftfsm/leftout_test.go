package raftfsm

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/raftfsm/store"
)

func TestLeftOutTokensAndTrims(t *testing.T) {
	const token = `{"name":"shop","can":["read"],"topics":["a*"],"rate":5,"expires":"2030-01-01T00:00:00Z","hash":"c2VjcmV0"}`
	var e LeftOutEntry
	new(LeftOut).addBatch(&e, []Operation{
		{Code: PutToken, Subject: 1, Argument: []byte(token)},
		{Code: RemoveToken, Subject: 255},
		NewTrim(store.Trim{Removed: store.Removed{Last: 7}}),
		NewTrim(store.Trim{Topic: timeSubject, Removed: store.Removed{Last: 9}}),
	})
	require.Len(t, e.Changes, 2)
	require.Equal(t, "token create shop --can read --topic a* --rate 5 --expires 2030-01-01T00:00:00Z", strings.Join(e.Changes[0].Args, " "))
	require.Equal(t, "token revoke 000000ff", strings.Join(e.Changes[1].Args, " "))
	require.EqualValues(t, 7, e.LastTrimmed)
	require.False(t, e.Destroys)
}
