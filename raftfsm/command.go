package raftfsm

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// ErrBadCommand means that data isn't a valid command: it's corrupted, or its version is unknown to
// this program.
var ErrBadCommand = errors.New("bad command")

// MaxCommandBytes is the maximum size of a command that combines several requests. Larger requests
// have their own commands of up to 2 MiB. Raft is fastest with few entries of about
// MaxCommandBytes.
const MaxCommandBytes = 512 << 10

// The layout of a command, in big endian:
//
//	 0  u8   version, always 1
//	 1  u8   kind
//	 2  u16  Raft group, always 0, because a cluster has only one
//	 4  u32  CRC-32C of all other bytes
//	 8  i64  processed_at in nanoseconds since 1970, or 0 until the leader sets it
//	16       body, which depends on the kind
const (
	commandVersion = 1
	commandHeader  = 16
)

// batchHeader is the length of a batch's fixed part. A node sends one batch, and the leader joins
// the batches of several nodes:
//
//	 0  16   node id
//	16  u64  run
//	24  u64  number
//	32  u64  oldest open number
//	40  u32  number of events
//	44  u32  length of the records in bytes
//	48       records, as the store keeps them
const batchHeader = 48

// SessionID identifies one run of a node.
type SessionID struct {
	Node uuid.UUID
	// Run increases each time the node starts.
	Run uint64
}

// Batch contains events, holds or operations that a node proposes together.
type Batch struct {
	Session SessionID
	// Number identifies the batch within its session. The first batch has the number 1.
	Number uint64
	// OldestOpen is the lowest number in the session whose result the node may still need. It won't
	// resend any lower numbers. OldestOpen is at most Number.
	OldestOpen uint64
	Events     int
	// Records contains the encoded events, one after the other.
	Records []byte
	// Limits contains the limits of each event, or is empty if none has any.
	Limits meter.Limits
	// Holds is set if the records are holds and releases instead of events, and has their terms.
	Holds meter.Terms
	// Operations is set if the batch contains operations instead of events.
	Operations []Operation
}

// hasEvents reports whether the batch has events, instead of operations or holds.
func (b *Batch) hasEvents() bool { return b.Operations == nil && b.Holds == nil }

// Command is the decoded content of an entry in the Raft log.
type Command struct {
	Kind        Kind
	ProcessedAt int64
	// Tick is the log's own time in milliseconds, which determines when leases and holds expire.
	// The leader measures it, and correcting a machine's clock doesn't change it. Only
	// KindConsumers and later kinds contain it.
	Tick uint64
	// Batches is set for all kinds except KindOpen. It shares memory with the data that was
	// decoded.
	Batches []Batch
	// Cluster is set for KindOpen.
	Cluster uuid.UUID
}

// EncodePublish returns a command with one batch. The batch's records are the joined parts. The
// leader sets the command's time with Stamp.
func EncodePublish(b Batch, parts ...[]byte) []byte {
	size := 0
	for _, p := range parts {
		size += len(p)
	}
	kind, part, limits := KindMixed, byte(partEvents), []byte(nil)
	if len(b.Limits) > 0 {
		kind, part = KindMeters, partLimited
		limits = append(binary.BigEndian.AppendUint32(nil, uint32(len(b.Limits))), b.Limits...)
	}
	if len(b.Holds) > 0 {
		kind = KindHolds
		part = partHolds
		limits = slices.Concat(b.Holds, limits)
	}
	size += len(limits)
	data := newMixed(kind, partHeader+batchHeader+size)
	data = appendPartHeader(data, part, batchHeader+size)
	data = append(b.appendHeader(data, b.Events, size), limits...)
	for _, p := range parts {
		data = append(data, p...)
	}
	seal(data)
	return data
}

// appendHeader appends the batch's fixed part.
func (b *Batch) appendHeader(data []byte, count, size int) []byte {
	data = append(data, b.Session.Node[:]...)
	data = binary.BigEndian.AppendUint64(data, b.Session.Run)
	data = binary.BigEndian.AppendUint64(data, b.Number)
	data = binary.BigEndian.AppendUint64(data, b.OldestOpen)
	data = binary.BigEndian.AppendUint32(data, uint32(count))
	return binary.BigEndian.AppendUint32(data, uint32(size))
}

// EncodeOpen returns the first command of a leader in its term.
func EncodeOpen(cluster uuid.UUID) []byte {
	data := make([]byte, commandHeader, commandHeader+len(cluster))
	data[0], data[1] = commandVersion, byte(KindOpen)
	data = append(data, cluster[:]...)
	seal(data)
	return data
}

// Join returns one command with the batches of all commands, in order. Decode must have accepted
// each command, and none may be a KindOpen. The leader sets the new command's time with Stamp.
func Join(commands ...[]byte) []byte {
	kind, size := KindMixed, 0
	for _, c := range commands {
		kind = max(kind, KindOf(c))
		size += partHeader + len(c)
	}
	joined := newMixed(kind, size)
	for _, c := range commands {
		body := c[commandHeader:]
		if KindOf(c) == KindPublish {
			joined = append(appendPartHeader(joined, partEvents, len(body)), body...)
		} else {
			joined = append(joined, body[mixedHeader:]...)
		}
	}
	return joined
}

// Stamp sets processed_at of an encoded command in place. Decode must have accepted data.
func Stamp(data []byte, processedAt int64) {
	binary.BigEndian.PutUint64(data[8:], uint64(processedAt))
	seal(data)
}

// StampOf returns the time that [Stamp] gave an entry, or 0 if the entry has none.
func StampOf(entry *raft.Log) int64 {
	if entry.Type != raft.LogCommand || len(entry.Data) < commandHeader || KindOf(entry.Data) == KindOpen {
		return 0
	}
	return int64(binary.BigEndian.Uint64(entry.Data[8:]))
}

// StampTick sets the log's own time of an encoded command in place. Call it only if [HasTick]
// returns true, and call Stamp afterwards.
func StampTick(data []byte, tick uint64) { binary.BigEndian.PutUint64(data[commandHeader:], tick) }

// KindOf returns the kind of an encoded command. Decode must have accepted data.
func KindOf(data []byte) Kind { return Kind(data[1]) }

// HasTick reports whether an encoded command contains the log's own time.
func HasTick(data []byte) bool { return KindOf(data) >= KindConsumers }

func seal(data []byte) { binary.BigEndian.PutUint32(data[4:], checksum(data)) }

func checksum(data []byte) uint32 { return store.Checksum(data[:4], data[8:]) }

// Decode decodes a command and checks it completely, including its records. Every error is an
// [ErrBadCommand]. The command shares memory with data.
func Decode(data []byte) (Command, error) {
	if len(data) < commandHeader {
		return Command{}, fmt.Errorf("%w: %d bytes aren't a header", ErrBadCommand, len(data))
	}
	if v := data[0]; v != commandVersion {
		return Command{}, fmt.Errorf("%w: version %d; this program knows version %d", ErrBadCommand, v, commandVersion)
	}
	if want, got := binary.BigEndian.Uint32(data[4:]), checksum(data); want != got {
		return Command{}, fmt.Errorf("%w: checksum is %08x, not %08x", ErrBadCommand, got, want)
	}
	c := Command{
		Kind:        Kind(data[1]),
		ProcessedAt: int64(binary.BigEndian.Uint64(data[8:])),
	}
	if group := binary.BigEndian.Uint16(data[2:]); group != 0 {
		return Command{}, fmt.Errorf("%w: group %d; this program knows group 0", ErrBadCommand, group)
	}
	body := data[commandHeader:]
	switch {
	case c.Kind == KindPublish:
		return decodeBatches(c, body, decodeRecords)
	case c.Kind >= KindMixed && c.Kind <= LatestKind:
		return decodeMixed(c, body)
	case c.Kind == KindOpen:
		if len(body) != len(c.Cluster) {
			return Command{}, fmt.Errorf("%w: a cluster id of %d bytes", ErrBadCommand, len(body))
		}
		copy(c.Cluster[:], body)
		return c, nil
	default:
		return Command{}, fmt.Errorf("%w: unknown kind %d", ErrBadCommand, c.Kind)
	}
}

// VerifyEntry returns an [ErrBadCommand] if an entry of the Raft log contains a command that can't
// be decoded.
func VerifyEntry(log *raft.Log) error {
	if log.Type != raft.LogCommand {
		return nil
	}
	_, err := Decode(log.Data)
	return err
}

// decodeBatches decodes the batches in body and adds them to c. It calls decode for what follows
// the fixed part of each batch.
func decodeBatches(c Command, body []byte, decode func(b *Batch, count uint32, content []byte) error) (Command, error) {
	before := len(c.Batches)
	for len(body) > 0 {
		b, rest, err := decodeBatch(body, decode)
		if err != nil {
			return Command{}, fmt.Errorf("%w: batch %d: %w", ErrBadCommand, len(c.Batches), err)
		}
		c.Batches = append(c.Batches, b)
		body = rest
	}
	if len(c.Batches) == before {
		return Command{}, fmt.Errorf("%w: no batch", ErrBadCommand)
	}
	return c, nil
}

func decodeBatch(body []byte, decode func(*Batch, uint32, []byte) error) (b Batch, rest []byte, err error) {
	if len(body) < batchHeader {
		return Batch{}, nil, fmt.Errorf("%d bytes aren't a header", len(body))
	}
	copy(b.Session.Node[:], body)
	b.Session.Run = binary.BigEndian.Uint64(body[16:])
	b.Number = binary.BigEndian.Uint64(body[24:])
	b.OldestOpen = binary.BigEndian.Uint64(body[32:])
	// Numbers stay unsigned until they are known to be small, because an int may have only 32 bits.
	count, size := binary.BigEndian.Uint32(body[40:]), binary.BigEndian.Uint32(body[44:])
	body = body[batchHeader:]
	switch {
	case uint64(size) > uint64(len(body)):
		return Batch{}, nil, fmt.Errorf("records of %d bytes where %d are left", size, len(body))
	case b.Number == 0 || b.OldestOpen == 0 || b.OldestOpen > b.Number:
		return Batch{}, nil, fmt.Errorf("number %d with %d settled", b.Number, b.OldestOpen)
	}
	if err := decode(&b, count, body[:size:size]); err != nil {
		return Batch{}, nil, err
	}
	return b, body[size:], nil
}

// decodeRecords sets the events of a batch.
func decodeRecords(b *Batch, count uint32, records []byte) error {
	n, err := store.CountRecords(records)
	if err != nil {
		return err
	}
	if uint64(n) != uint64(count) || n == 0 {
		return fmt.Errorf("%d records where the header says %d", n, count)
	}
	b.Events, b.Records = n, records
	return nil
}

// decodeLimited sets the limits and the events of a batch.
func decodeLimited(b *Batch, count uint32, content []byte) error {
	if len(content) < 4 || uint64(binary.BigEndian.Uint32(content)) > uint64(len(content)-4) {
		return errors.New("the limits are cut off")
	}
	end := 4 + int(binary.BigEndian.Uint32(content))
	if err := decodeRecords(b, count, content[end:]); err != nil {
		return err
	}
	b.Limits = content[4:end:end]
	return b.Limits.Check(b.Events)
}

// decodeHolds sets the terms, the limits and the records of a batch of holds.
func decodeHolds(b *Batch, count uint32, content []byte) error {
	if uint64(count)*meter.TermBytes > uint64(len(content)) {
		return errors.New("the terms of the holds are cut off")
	}
	end := int(count) * meter.TermBytes
	b.Holds = content[:end:end]
	return decodeLimited(b, count, content[end:])
}

// The body of a KindMixed, and of each later kind, begins with the log's own time as a u64, which
// is 0 in a KindMixed. One or more parts follow:
//
//	0  u8   kind of the part
//	1  u32  length of what follows
//	5       one or more batches
const (
	mixedHeader = 8
	partHeader  = 5
)

// A part has one of these kinds.
const (
	// partEvents contains batches of events, like the body of a KindPublish command.
	partEvents = 1
	// partOperations contains batches with operations instead of records.
	partOperations = 3
	// partLimited contains batches of events in which the records come after the length of the limits as
	// a u32, and the limits. The limits are separate, because the store keeps the records as they are.
	partLimited = 4
	// partHolds contains batches of holds and releases. Each is like a batch in a partLimited, but begins
	// with the [meter.Terms] of its records.
	partHolds = 5
)

// operationHeader is the length of an operation's fixed part: the code as a u8, the subject as a
// u32 and the length of the argument as a u32.
const operationHeader = 9

// EncodeOperations returns a command with one batch of operations. The leader sets the command's
// time with Stamp.
func EncodeOperations(b Batch) []byte {
	var content []byte
	for _, o := range b.Operations {
		content = append(content, byte(o.Code))
		content = binary.BigEndian.AppendUint32(content, o.Subject)
		content = binary.BigEndian.AppendUint32(content, uint32(len(o.Argument)))
		content = append(content, o.Argument...)
	}
	data := newMixed(kindOf(b.Operations), partHeader+batchHeader+len(content))
	data = appendPartHeader(data, partOperations, batchHeader+len(content))
	data = append(b.appendHeader(data, len(b.Operations), len(content)), content...)
	seal(data)
	return data
}

// newMixed returns a command of this kind without any parts, but with space for size bytes of them.
func newMixed(kind Kind, size int) []byte {
	data := make([]byte, commandHeader+mixedHeader, commandHeader+mixedHeader+size)
	data[0], data[1] = commandVersion, byte(kind)
	return data
}

func appendPartHeader(data []byte, kind byte, size int) []byte {
	return binary.BigEndian.AppendUint32(append(data, kind), uint32(size))
}

func decodeMixed(c Command, body []byte) (Command, error) {
	if len(body) <= mixedHeader {
		return Command{}, fmt.Errorf("%w: %d bytes have no part", ErrBadCommand, len(body))
	}
	c.Tick = binary.BigEndian.Uint64(body)
	if c.Tick != 0 && c.Kind == KindMixed {
		return Command{}, fmt.Errorf("%w: %d in a reserved field", ErrBadCommand, c.Tick)
	}
	for body = body[mixedHeader:]; len(body) > 0; {
		if len(body) < partHeader {
			return Command{}, fmt.Errorf("%w: %d bytes aren't a header of a part", ErrBadCommand, len(body))
		}
		kind, size := body[0], binary.BigEndian.Uint32(body[1:])
		body = body[partHeader:]
		if uint64(size) > uint64(len(body)) {
			return Command{}, fmt.Errorf("%w: a part of %d bytes where %d are left", ErrBadCommand, size, len(body))
		}
		decode := decodeRecords
		switch {
		case kind == partEvents:
		case kind == partOperations:
			decode = decodeOperations
		case kind == partLimited && c.Kind >= KindMeters:
			decode = decodeLimited
		case kind == partHolds && c.Kind >= KindHolds:
			decode = decodeHolds
		default:
			return Command{}, fmt.Errorf("%w: unknown kind %d of a part", ErrBadCommand, kind)
		}
		var err error
		if c, err = decodeBatches(c, body[:size], decode); err != nil {
			return Command{}, err
		}
		body = body[size:]
	}
	for _, b := range c.Batches {
		if kind := kindOf(b.Operations); kind > c.Kind {
			return Command{}, fmt.Errorf("%w: an operation of kind %d in a command of kind %d",
				ErrBadCommand, kind, c.Kind)
		}
	}
	return c, nil
}

// decodeOperations sets the operations of a batch.
func decodeOperations(b *Batch, count uint32, content []byte) error {
	for len(content) > 0 {
		if len(content) < operationHeader {
			return fmt.Errorf("%d bytes aren't an operation", len(content))
		}
		o := Operation{Code: OperationCode(content[0]), Subject: binary.BigEndian.Uint32(content[1:])}
		size := binary.BigEndian.Uint32(content[5:])
		content = content[operationHeader:]
		if uint64(size) > uint64(len(content)) {
			return fmt.Errorf("an argument of %d bytes where %d are left", size, len(content))
		}
		o.Argument = content[:size:size]
		content = content[size:]
		if err := o.check(); err != nil {
			return err
		}
		b.Operations = append(b.Operations, o)
	}
	if uint64(len(b.Operations)) != uint64(count) || count == 0 {
		return fmt.Errorf("%d operations where the header says %d", len(b.Operations), count)
	}
	return nil
}
