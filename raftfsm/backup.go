package raftfsm

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// Verified describes the state in a checkpoint, or in the store of a node that isn't running.
type Verified struct {
	store.State
	// Digest is what [FSM.State] returned at the same applied index.
	Digest Digest
	// Cluster is uuid.Nil if no leader has written to the log yet.
	Cluster uuid.UUID
	// Servers contains the servers of the Raft configuration.
	Servers []raft.Server
	// Tokens is the number of tokens.
	Tokens int
	// Retention contains the retention rules sorted by topic.
	Retention []oncelog.RetentionRule
	// ProcessedAt is the latest time of all entries, in nanoseconds since 1970.
	ProcessedAt int64
}

func describe(state store.State, m *machine) Verified {
	return Verified{
		State: state, Digest: digestOf(state, m.encode(), m), Cluster: m.cluster, ProcessedAt: m.clock,
		Servers: m.configuration.servers(), Tokens: len(m.tokens), Retention: m.rules.sorted(),
	}
}

// ReadCopy returns the state in a checkpoint.
func ReadCopy(c *store.Checkpoint) (Verified, error) {
	m, err := loadMachine(c)
	if err != nil {
		return Verified{}, err
	}
	return describe(c.State(), m), nil
}

// Verify checks the store in dir, like [store.Verify], and the state machine's metadata in it. No
// process may have the store open. It reports its progress (see [store.OnProgress]).
func Verify(ctx context.Context, dir string, o store.Options) (Verified, error) {
	state, entries, err := store.Verify(ctx, dir, o)
	if err != nil {
		return Verified{}, err
	}
	m, unknown, err := decodeMetadata(entries)
	if err == nil && len(unknown) > 0 {
		err = corruptMeta(unknown[0], errors.New("an entry of no known name"))
	}
	if err != nil {
		return Verified{}, fmt.Errorf("verify the store in %s: %w", dir, err)
	}
	return describe(state, m), nil
}

// Refound turns the state in s into the state of a new cluster whose only member is first. The new
// cluster keeps the events, counters, consumers, tokens, schemas, erasures and retention rules, but
// neither the rules nor the meters remove anything until someone confirms that. All sessions end, because the old nodes
// aren't members. The next claim gets a higher number than any claim that a worker may still hold.
//
// The change gets the next index of the Raft log, as if it were an entry. Refound returns this
// position. The state is on disk after the next flush.
func Refound(s *store.Store, cluster uuid.UUID, first raft.Server) (store.RaftPosition, error) {
	m, err := loadMachine(s)
	if err != nil {
		return store.RaftPosition{}, err
	}
	at := s.Applied()
	at.Index++
	m.ancestors = m.ancestors.with(m.cluster, s.Progress().Unique)
	m.cluster = cluster
	m.rules = m.rules.rest()
	m.change(metaRetention, m.rules.encode())
	m.consumers = m.consumers.SkipClaims(time.Now()) //nolint:forbidigo // No replica runs this.
	m.change(metaConsumerClock, m.consumers.EncodeClock())
	m.repeatsClaims = false
	m.setConfiguration(&raft.Log{
		Index: at.Index, Term: at.Term, Type: raft.LogConfiguration,
		Data: raft.EncodeConfiguration(raft.Configuration{Servers: []raft.Server{first}}),
	})
	return at, s.Write(at, []store.Step{pauseKeeps(s.MeterSet())}, m.save)
}
