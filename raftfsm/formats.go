package raftfsm

import (
	"fmt"
	"slices"

	"github.com/oncelog/oncelog/internal/invariant"
	"github.com/oncelog/oncelog/raftfsm/consumer"
	"github.com/oncelog/oncelog/raftfsm/internal/version"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// Kind is the kind of a command.
type Kind uint8

const (
	// KindPublish contains batches of events. Earlier versions wrote it, and this one writes a KindMixed instead.
	KindPublish Kind = 1
	// KindOpen is the first command of a leader in its term, and contains the cluster's id. Once
	// it's applied, all entries of earlier terms are applied too.
	KindOpen Kind = 2
	// KindMixed contains batches of events and of operations.
	KindMixed Kind = 3
	// KindConsumers is a KindMixed that also contains the log's own time, see [Command.Tick]. It may contain operations
	// on durable consumers.
	KindConsumers Kind = 4

	// KindRetries is a KindConsumers that may also contain three more operations: making a consumer track its failing
	// events, so that it can retry without a limit; claiming single events instead of lanes; and skipping claim numbers
	// after a recovery.
	KindRetries Kind = 5

	// KindSchemas is a KindRetries that may also set and remove schemas.
	KindSchemas Kind = 6
	// KindErasures is a KindSchemas that may also erase events.
	KindErasures Kind = 7
	// KindMeters is a KindErasures that may also change meters, and contain events with limits.
	KindMeters Kind = 8
	// KindFilters is a KindMeters that may also set the conditions of a consumer, and retention
	// rules that name a prefix or keep events forever.
	KindFilters Kind = 9
	// KindHolds is a KindFilters that may also place, release and expire holds.
	KindHolds Kind = 10
	// KindBalances is a KindHolds that may also create a meter with grants.
	KindBalances Kind = 11
	// KindStatements is a KindBalances that may also create a balance with statements, and build it from
	// stored events.
	KindStatements Kind = 12
	// KindFunctions is a KindStatements that may also create a meter with several functions or any window, and make
	// a meter's rows expire.
	KindFunctions Kind = 13
	// KindEras is a KindFunctions that may also set a retention rule that lets keys expire, and change their eras.
	KindEras Kind = 14
	// KindThresholds is a KindEras that may also set the thresholds of a meter.
	KindThresholds Kind = 15
	// KindNoticeRules is a KindThresholds that may also give a balance thresholds with the new rules.
	KindNoticeRules Kind = 16
	// KindChanges is a KindNoticeRules that may also change or protect a meter, and create one with aliases.
	KindChanges Kind = 17
	// KindJobs is a KindChanges that may also delay or pause a consumer, retry its dead letters, and set an event
	// aside early.
	KindJobs Kind = 18
	// KindPostponed is a KindJobs that may also postpone and wake a consumer's events, hold the lanes of separate events,
	// and clear the reasons of failures.
	KindPostponed Kind = 19

	// LatestKind is the latest kind that this program understands. Nodes exchange it, because a
	// leader must not write a kind at which another node would stop.
	LatestKind = Kind(len(formats) - 1)
)

// format is what the features of one kind of command need.
type format struct {
	// store is the version that a store gets when one of the features first takes effect. Earlier programs would ignore
	// the feature, so they must not open that store.
	store uint8
	// inUse reports whether a state shows that the kind is in use. If it's nil, the store's version shows that.
	inUse func(*machine) bool
}

// formats has a row for each kind. A version only has a name if the store itself depends on it.
var formats = [...]format{
	KindPublish:     {store: version.First},
	KindOpen:        {store: version.First},
	KindMixed:       {store: version.First},
	KindConsumers:   {store: version.First, inUse: (*machine).hasHadConsumers},
	KindRetries:     {store: version.First, inUse: (*machine).tracksFailures},
	KindSchemas:     {store: 4},
	KindErasures:    {store: 4},
	KindMeters:      {store: version.Meters},
	KindFilters:     {store: 6},
	KindHolds:       {store: version.Holds},
	KindBalances:    {store: 8},
	KindStatements:  {store: 9},
	KindFunctions:   {store: 10},
	KindEras:        {store: version.Eras},
	KindThresholds:  {store: 12},
	KindNoticeRules: {store: 13},
	KindChanges:     {store: version.Changes},
	KindJobs:        {store: 15},
	KindPostponed:   {store: 16},
}

func (m *machine) hasHadConsumers() bool { return !m.consumers.IsZero() }

func (m *machine) tracksFailures() bool {
	return slices.ContainsFunc(m.consumers.All(), func(c *consumer.Consumer) bool { return c.Tracks })
}

// Uses reports whether the state shows that a kind of command is in use, or has the version of a later kind. A node that
// doesn't know the kind can't run with this state anyway.
func (f *FSM) Uses(kind Kind) bool { return kind <= LatestKind && f.shown.Load().uses(kind) }

func (m *machine) uses(kind Kind) bool {
	if inUse := formats[kind].inUse; inUse != nil {
		return inUse(m)
	}
	return m.version >= formats[kind].store
}

// raiseVersion gives the machine, and through a step its store, at least the version for a kind. All features go through it.
func (m *machine) raiseVersion(kind Kind, step *store.Step) {
	if v := formats[kind].store; v > m.version {
		m.version = v
		step.Version = v
	}
}

// checkVersion panics if the machine and the store disagree about the version, in builds that check invariants.
func (m *machine) checkVersion(s *store.Store) {
	if !invariant.Enabled {
		return
	}
	// A refused event gives a store the version for meters, even if no meter has ever existed. No result depends on that.
	if stored := s.Version(); stored != m.version && stored != max(m.version, version.Meters) {
		panic(fmt.Sprintf("the state machine has version %d, but its store has version %d", m.version, stored))
	}
}
