package consensus

import (
	"strings"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/node/raftlog"
)

// testConfiguration is a configuration that Raft can decode.
var testConfiguration = raft.EncodeConfiguration(raft.Configuration{Servers: []raft.Server{{ID: "a", Address: "a"}}})

// The requests go to a follower in term 5 whose log ends with entry 10 of term 4.
func TestBadEntriesNeverReachRaft(t *testing.T) {
	t.Parallel()
	entry := func(index, term uint64) *raft.Log { return &raft.Log{Index: index, Term: term, Type: raft.LogCommand} }
	with := func(e *raft.Log, kind raft.LogType, data []byte) *raft.Log {
		e.Type, e.Data = kind, data
		return e
	}
	for name, test := range map[string]struct {
		entries []*raft.Log
		want    string
	}{
		"no entries":       {nil, ""},
		"the next entries": {[]*raft.Log{entry(11, 4), entry(12, 5)}, ""},
		"a configuration": {
			[]*raft.Log{with(entry(11, 5), raft.LogConfiguration, testConfiguration)}, "",
		},
		"an entry far ahead":              {[]*raft.Log{entry(111, 5)}, "no entry 11 after entry 10"},
		"a gap":                           {[]*raft.Log{entry(11, 5), entry(13, 5)}, "no entry 12 after entry 11"},
		"a nil entry":                     {[]*raft.Log{nil}, "no entry 11"},
		"an older term after a newer one": {[]*raft.Log{entry(11, 5), entry(12, 4)}, "of term 4, after term 5"},
		"a later term than the leader's":  {[]*raft.Log{entry(11, 6)}, "from a leader of term 5"},
		"a configuration that does not decode": {
			[]*raft.Log{
				with(entry(11, 5), raft.LogConfiguration, []byte("no msgpack")),
			}, "entry 11: rejected before it reaches the log: the configuration does not decode",
		},
		"an unknown type": {[]*raft.Log{with(entry(11, 5), 77, nil)}, "unknown type 77"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			tr, answers := newTestTransport(t, nil), make(chan raft.RPCResponse, 1)
			tr.handle(t.Context(), raft.RPC{
				Command:  &raft.AppendEntriesRequest{Term: 5, PrevLogEntry: 10, PrevLogTerm: 4, Entries: test.entries},
				RespChan: answers,
			}, 5)
			tr.tasks.close()
			if test.want == "" {
				require.Len(t, tr.requests, 1)
				require.Empty(t, answers)
				return
			}
			require.Empty(t, tr.requests)
			answer := <-answers
			require.ErrorIs(t, answer.Error, raftlog.ErrBadRequest)
			require.ErrorContains(t, answer.Error, test.want)
			require.Equal(t, uint64(5), answer.Response.(*raft.AppendEntriesResponse).Term)
		})
	}
}

// Raft would panic on this snapshot's configuration.
func TestASnapshotWithoutAConfigurationNeverReachesRaft(t *testing.T) {
	t.Parallel()
	tr := newTestTransport(t, nil)
	answers, snapshot := make(chan raft.RPCResponse, 1), strings.NewReader("the snapshot")
	tr.handle(t.Context(), raft.RPC{
		Command:  &raft.InstallSnapshotRequest{Term: 5, Configuration: []byte("no msgpack")},
		RespChan: answers, Reader: snapshot,
	}, 5)
	tr.tasks.close()
	require.Empty(t, tr.requests)
	require.ErrorIs(t, (<-answers).Error, raftlog.ErrBadRequest)
	require.Zero(t, snapshot.Len(), "the next request follows on the same connection")
}
