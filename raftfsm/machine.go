package raftfsm

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog/raftfsm/consumer"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// The store keeps the state machine's metadata under these names.
const (
	metaMachine       = "machine"
	metaConfiguration = "configuration"
	metaAncestors     = "ancestors"
	metaRepeatsClaims = store.Uncompared + "repeats-claims"
)

// machine is the replicated state except the events. Except for the sessions, its maps and slices
// are never modified in place: a change replaces the whole value, so other goroutines can keep
// reading the old one.
type machine struct {
	// cluster is uuid.Nil until the first KindOpen is applied.
	cluster uuid.UUID
	// ancestors contains the clusters that this cluster descends from, the latest one last.
	ancestors ancestors
	// repeatsClaims is what [FSM.RepeatsClaims] returns.
	repeatsClaims bool
	// clock is the latest processed_at of all entries, in nanoseconds since 1970. It prevents
	// processed_at from decreasing when a new leader's clock is behind.
	clock int64
	sessions
	configuration configurationEntry
	// members contains the nodes in configuration.
	members   map[uuid.UUID]bool
	tokens    Tokens
	rules     rules
	timeline  timeline
	kinds     Kinds
	consumers consumer.State
	schemas   schemas
	erasures  Erasures
	manual    manualChanges
	// erased is the store's set of erased events, with those of the transaction in progress. Only
	// the machine of an FSM has it. index is the entry that is being applied.
	erased store.ErasedSet
	index  uint64
	// stamp is the leader's clock in the entry that is being applied.
	stamp int64
	// meters is the store's set of meters, with the changes of the transaction in progress. Only the
	// machine of an FSM has it. The positions of its revisions may be missing, so no result may depend on them.
	meters meter.Set
	// isMeterReady is [store.Store.IsMeterReady]. Whatever makes a meter ready ends its transaction, so all nodes get the
	// same result.
	isMeterReady func(number uint32) bool
	// version is [store.Store.Version], with the changes of the transaction in progress.
	//
	// Invariant: it agrees with the store's after each commit (see checkVersion), or a restart would change later results.
	version uint8
	// eraStep collects what the entry in progress does to eras.
	eraStep     store.EraStep
	grantTopics grantTopics
	// keyHorizon is [store.Store.KeyHorizon]. A drop ends its transaction, so all nodes get the same result.
	keyHorizon func(topic string) time.Time
	// changes contains the metadata that the next transaction writes, except what every transaction
	// writes and the consumers in consumerChanges. A consumer often changes several times in a
	// transaction, and is encoded once.
	changes         map[string][]byte
	consumerChanges []*consumer.Change
	// tokensChanged and schemasChanged mean that tellTokens and tellSchemas have something to
	// report.
	tokensChanged, schemasChanged bool
	// departed isn't stored, so it's empty after a restart.
	departed departed
}

// configurationEntry is the last configuration entry of the log: its index as a big endian u64,
// followed by the configuration in Raft's encoding. It's empty before the first configuration.
type configurationEntry []byte

func (c configurationEntry) decode() (_ raft.Configuration, index uint64) {
	if len(c) <= 8 {
		return raft.Configuration{}, 0
	}
	return raft.DecodeConfiguration(c[8:]), binary.BigEndian.Uint64(c)
}

func (c configurationEntry) servers() []raft.Server {
	configuration, _ := c.decode()
	return configuration.Servers
}

// metadata provides the state machine's metadata at one position. A store and a checkpoint
// implement it.
type metadata interface {
	Metadata() (map[string][]byte, error)
}

// loadMachine reads the machine from its metadata.
func loadMachine(s metadata) (*machine, error) {
	entries, err := s.Metadata()
	if err != nil {
		return nil, err
	}
	m, _, err := decodeMetadata(entries)
	return m, err
}

// mirror sets the fields that the machine copies from the store.
func (m *machine) mirror(s *store.Store) {
	m.erased = s.Erased()
	m.meters = s.MeterSet()
	m.isMeterReady = s.IsMeterReady
	m.version = s.Version()
	m.keyHorizon = s.KeyHorizon
}

// decodeMetadata decodes the machine from its metadata. unknown contains the names of the entries
// that this program doesn't know. A node ignores them, and [Verify] reports the first one.
func decodeMetadata(entries map[string][]byte) (m *machine, unknown []string, err error) {
	if m, err = decodeMachine(entries[metaMachine]); err != nil {
		return nil, nil, corruptMeta(metaMachine, err)
	}
	m.tokens = make(Tokens)
	m.rules = make(rules)
	m.schemas = make(schemas)
	consumers := consumer.Stored{
		Clock: entries[metaConsumerClock], Dead: make(map[string][]uint64),
		Failing: make(map[string][]consumer.Failing),
	}
	for name, value := range entries {
		switch {
		case name == metaMachine, name == metaConsumerClock: // decoded outside this loop
		case name == metaConfiguration:
			m.configuration = value
		case name == metaAncestors:
			m.ancestors, err = decodeList[Ancestor](value)
		case name == metaRepeatsClaims:
			m.repeatsClaims = true
		case name == metaRetention:
			m.rules, err = decodeRules(value)
		case name == metaGrantTopics:
			m.grantTopics, err = decodeGrantTopics(value)
		case name == metaTimeline:
			m.timeline, err = decodeList[TimeCheckpoint](value)
		case name == metaKinds:
			m.kinds, err = decodeKinds(value)
		case name == metaManualChanges:
			m.manual, err = decodeManualChanges(value)
		case name == metaErasures:
			m.erasures, err = decodeErasures(value)
		case strings.HasPrefix(name, metaSchema):
			m.schemas[strings.TrimPrefix(name, metaSchema)] = value
		case strings.HasPrefix(name, metaToken):
			var id uint32
			id, err = parseTokenName(name)
			m.tokens[id] = value
		case strings.HasPrefix(name, metaConsumer):
			consumers.Consumers = append(consumers.Consumers, value)
		case strings.HasPrefix(name, metaDeadLetter):
			var of string
			var id uint64
			of, id, err = parseEventName(metaDeadLetter, name)
			consumers.Dead[of] = append(consumers.Dead[of], id)
		case strings.HasPrefix(name, metaFailing):
			var t consumer.Trouble
			t, err = decodeFailing(name, value)
			consumers.Failing[t.Consumer] = append(consumers.Failing[t.Consumer], t.Failing)
		default:
			unknown = append(unknown, name)
		}
		if err != nil {
			return nil, nil, corruptMeta(name, err)
		}
	}
	m.members = memberIDs(m.configuration)
	if m.consumers, err = consumer.Load(&consumers); err != nil {
		return nil, nil, corruptMeta(metaConsumer, err)
	}
	return m, unknown, nil
}

// encodeList returns the elements one after the other. They consist of numbers, in big endian, and
// ids.
func encodeList[T any](all []T) []byte {
	data, err := binary.Append(nil, binary.BigEndian, all)
	if err != nil {
		panic(err) // T has no fixed size
	}
	return data
}

// decodeList decodes what encodeList returns.
func decodeList[T any](data []byte) ([]T, error) {
	size := binary.Size(*new(T))
	if len(data)%size != 0 {
		return nil, fmt.Errorf("%d bytes aren't a list of %d bytes each", len(data), size)
	}
	all := make([]T, len(data)/size)
	_, err := binary.Decode(data, binary.BigEndian, all)
	return all, err
}

// The layout of the machine in the store, in big endian: the version as a u8, which is 1, the
// cluster id in 16 bytes, the clock as an i64, and the sessions. An empty store contains no
// machine.
const (
	machineVersion = 1
	machineHeader  = 25
)

func decodeMachine(data []byte) (*machine, error) {
	if data == nil {
		data = make([]byte, machineHeader)
		data[0] = machineVersion
	}
	if len(data) < machineHeader {
		return nil, fmt.Errorf("%d bytes aren't a header", len(data))
	}
	if data[0] != machineVersion {
		return nil, fmt.Errorf("version %d; this program knows version %d", data[0], machineVersion)
	}
	s, err := decodeSessions(data[machineHeader:])
	if err != nil {
		return nil, err
	}
	return &machine{
		cluster:  uuid.UUID(data[1:17]),
		clock:    int64(binary.BigEndian.Uint64(data[17:])),
		sessions: *s,
	}, nil
}

// encode returns the format that decodeMachine decodes.
func (m *machine) encode() []byte {
	data := append([]byte{machineVersion}, m.cluster[:]...)
	data = binary.BigEndian.AppendUint64(data, uint64(m.clock))
	return m.sessions.appendTo(data)
}

// save returns the metadata that may have changed, for [store.Store.Write].
func (m *machine) save() map[string][]byte {
	m.change(metaMachine, m.encode())
	m.change(metaConfiguration, m.configuration)
	if len(m.ancestors) > 0 {
		m.change(metaAncestors, encodeList(m.ancestors))
		m.change(metaRepeatsClaims, nil)
		if m.repeatsClaims {
			m.change(metaRepeatsClaims, []byte{1})
		}
	}
	m.saveConsumers()
	entries := m.changes
	m.changes = nil
	return entries
}

// change makes the next transaction write an entry of the metadata. A nil value deletes the entry.
func (m *machine) change(name string, value []byte) {
	if m.changes == nil {
		m.changes = make(map[string][]byte)
	}
	m.changes[name] = value
}

// digestOf returns the digest of the whole state except what earlier versions don't know: the
// ancestors, repeatsClaims, the timeline, the kinds and the manual changes. It's the SHA-256 of the
// store's digest, the encoded machine, the length of the rules, the rules, the tokens, the consumers, the schemas,
// the erasures and the topics of grants.
func digestOf(s store.State, encoded []byte, m *machine) Digest {
	h := sha256.New()
	h.Write(s.Digest[:])
	h.Write(encoded)
	retention := m.rules.encode()
	h.Write(binary.BigEndian.AppendUint32(nil, uint32(len(retention))))
	h.Write(retention)
	h.Write(m.tokens.appendTo(nil))
	for piece := range m.consumers.Pieces() {
		h.Write(piece)
	}
	h.Write(m.schemas.appendTo(nil))
	h.Write(m.erasures.encode())
	h.Write(m.grantTopics.encode())
	return Digest(h.Sum(nil))
}

// setConfiguration applies a configuration entry. Nodes that are no longer members lose their
// sessions.
func (m *machine) setConfiguration(log *raft.Log) {
	before := m.configuration
	m.configuration = append(binary.BigEndian.AppendUint64(nil, log.Index), log.Data...)
	m.members = memberIDs(m.configuration)
	m.departed = m.departed.with(before, m.configuration)
	m.sessions.retain(m.members)
}

// register returns whether a batch is new, repeated or rejected. It records a new batch as applied,
// and the caller must apply it in the same transaction.
func (m *machine) register(b *Batch) batchStatus {
	if !m.members[b.Session.Node] {
		return batchStatus{rejected: ErrNotMember}
	}
	return m.sessions.register(b)
}

// memberIDs returns the ids of a configuration's servers, except ids that aren't UUIDs.
func memberIDs(c configurationEntry) map[uuid.UUID]bool {
	members := make(map[uuid.UUID]bool)
	for _, server := range c.servers() {
		if id, err := uuid.Parse(string(server.ID)); err == nil {
			members[id] = true
		}
	}
	return members
}

// departed contains the servers that were removed from the configuration, the latest one last. If a
// node asks again for a removal, because the response was lost, the leader can still confirm it.
type departed []raft.Server

// departedLimit is how many removed servers are remembered.
const departedLimit = 64

// with appends the servers that a change of the configuration removed, and keeps the last
// departedLimit.
func (d departed) with(before, after configurationEntry) departed {
	stays := make(map[raft.ServerID]bool)
	for _, s := range after.servers() {
		stays[s.ID] = true
	}
	for _, s := range before.servers() {
		if !stays[s.ID] {
			d = append(d, s)
		}
	}
	return slices.Clone(d[max(0, len(d)-departedLimit):])
}
