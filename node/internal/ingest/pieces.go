package ingest

import (
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// Piece is a part of one request's events or holds, or all operations of one request. It is never split
// across batches. Operations have their own batch.
type Piece struct {
	// records has the events in the store's format.
	records []byte
	// limits has the limits of each event, or is empty if none has any. limitBytes is what they add to
	// the command and to the reply.
	limits     meter.Limits
	limitBytes int
	// terms is set if the records are holds or a release, which never share a batch with events.
	terms meter.Terms
	// events is the number of records. A piece has either records or operations.
	events     int
	operations []raftfsm.Operation
	deadline   time.Time
	// Reserve sets these: the number of the piece's request, its class, and whether it's the last piece of a large
	// promised request.
	request     uint64
	class       class
	endsPromise bool
	// Reserve sets these in a request's first piece. whole has all of the request's pieces, until the first one leaves
	// its queue.
	whole     []*Piece
	arrivedAt time.Time
	// promised is set by Promise, mayBeRejected by Admit, expectsConflicts by ExpectConflicts, and isUrgent by MarkUrgent.
	promised, mayBeRejected, expectsConflicts, isUrgent bool
	// answer has space for the only result, so that sending it never blocks. Operations on consumers
	// have a single outcome, whose ID is their result.
	answer chan raftfsm.BatchResult
}

// maxPieceBytes limits the size of a piece with several events. Pieces are large, because only one
// piece of a request is in flight at a time. But a piece is slightly smaller than maxInFlightBytes,
// so that a batch from other requests can be in flight with it.
const maxPieceBytes = maxInFlightBytes - 4<<10

// pieceOverhead is the approximate memory that a piece needs in addition to its contents.
const pieceOverhead = 256

// sizeOf returns what pieces count toward the limit of their queue.
func sizeOf(pieces []*Piece) (size int64) {
	for _, piece := range pieces {
		size += pieceOverhead + int64(piece.size())
		for _, o := range piece.operations {
			size += int64(len(o.Argument))
		}
	}
	return size
}

// size returns what the piece's events count toward the size of a batch.
func (p *Piece) size() int { return len(p.records) + p.limitBytes + len(p.terms) }

// hasBegun reports whether a piece of this piece's request has left its queue.
func (p *Piece) hasBegun() bool { return p.whole == nil }

func (p *Piece) isHolds() bool { return p.terms != nil }

// joins reports whether a piece can be in the same batch as another one, if both or neither are holds.
func (p *Piece) joins(other *Piece) bool {
	return p.operations == nil && p.promised == other.promised
}

// Split encodes valid events, in order, into pieces of at most maxPieceBytes. A larger event gets
// its own piece. The records are already in the store's format, so no node has to encode them
// again.
func Split(events []oncelog.Event, deadline time.Time) (pieces []*Piece) {
	return SplitLimited(events, nil, deadline)
}

// SplitLimited is Split for events with limits. limits has an element for each event, or is nil.
func SplitLimited(events []oncelog.Event, limits [][]meter.Limit, deadline time.Time) (pieces []*Piece) {
	for from := 0; from < len(events); {
		piece := &Piece{deadline: deadline, answer: make(chan raftfsm.BatchResult, 1)}
		// Find the end of the piece first, so that its records need only one allocation.
		recordBytes, limitCount := 0, 0
		for i := from; i < len(events); i++ {
			// This is what the piece would have with the event.
			nextBytes := recordBytes + recordSize(&events[i])
			nextCount := limitCount
			nextLimits := piece.limits
			if limits != nil {
				nextCount += countLimits(limits[i])
				nextLimits = piece.limits.Append(limits[i])
			}
			// Limits count with their encoded size here. With bytesPerLimit, a request well below 2 MB
			// could be split, and then be stored in part during a failover.
			fits := nextBytes+len(nextLimits) <= maxPieceBytes && nextCount <= maxPieceLimits
			if !fits && i > from {
				break
			}
			recordBytes = nextBytes
			limitCount = nextCount
			piece.limits = nextLimits
			piece.events++
		}
		piece.limitBytes = limitCount * bytesPerLimit
		if limitCount == 0 {
			piece.limits = nil // it only has an empty list for each event
		}
		piece.records = make([]byte, 0, recordBytes)
		for i := from; i < from+piece.events; i++ {
			piece.records = store.AppendRecord(piece.records, &events[i])
		}
		pieces = append(pieces, piece)
		from += piece.events
	}
	return pieces
}

// maxPieceLimits keeps the reply for a piece below the 8 MiB that a call can return. Each limit adds a
// total and a held sum to it, of up to [meter.MaxTotalBytes] each.
const maxPieceLimits = 30_000

// countLimits counts a limit on a balance twice, because it adds a third figure to the reply.
func countLimits(limits []meter.Limit) int {
	count := len(limits)
	for i := range limits {
		if limits[i].OnBalance {
			count++
		}
	}
	return count
}

// bytesPerLimit is what a limit counts toward the size of a queue and a batch, for the command and the reply.
const bytesPerLimit = meter.MaxTotalBytes

// recordOverhead is an upper bound for what the store adds to the size of an event's fields, which
// is 24 bytes.
const recordOverhead = 32

func recordSize(e *oncelog.Event) int {
	return recordOverhead + len(e.Topic) + len(e.EventID) + len(e.Source) + len(e.Payload)
}

// batch contains the pieces that are sent to the leader under one number. All pieces come from the
// same queue.
type batch struct {
	session raftfsm.SessionID
	number  uint64
	// oldestOpen is the lowest number that was in flight when the batch got its number.
	oldestOpen uint64
	pieces     []*Piece
	// carried is the batch's part of queue.carried: the number of its pieces, or 0 once it's being retried.
	carried int
	// deadline is the latest of the pieces' deadlines. begun is when the batch left the queue.
	deadline, begun time.Time
	// storedBefore and tripBefore are what queue.stored and queue.recentTrip were then.
	storedBefore int64
	tripBefore   time.Duration
}

func (b *batch) events() (n int) {
	for _, p := range b.pieces {
		n += p.events
	}
	return n
}

// answers divides the result of a batch among its pieces.
func (b *batch) answers(outcomes []store.Outcome, err error) []raftfsm.BatchResult {
	answers := make([]raftfsm.BatchResult, len(b.pieces))
	for i, piece := range b.pieces {
		answers[i] = raftfsm.BatchResult{Outcomes: outcomes, Err: err}
		if err == nil && piece.operations == nil {
			// Limit the capacity: Send appends to this slice, and would overwrite another request's outcomes.
			answers[i].Outcomes = outcomes[:piece.events:piece.events]
			outcomes = outcomes[piece.events:]
		}
	}
	return answers
}

// encode returns the command for a batch.
func (b *batch) encode() []byte {
	encoded := raftfsm.Batch{
		Session: b.session, Number: b.number, OldestOpen: b.oldestOpen, Events: b.events(),
		Operations: b.pieces[0].operations,
	}
	if encoded.Operations != nil {
		return raftfsm.EncodeOperations(encoded)
	}
	records := make([][]byte, len(b.pieces))
	for i, piece := range b.pieces {
		records[i] = piece.records
		encoded.Holds = append(encoded.Holds, piece.terms...)
	}
	encoded.Limits = b.limits()
	command := raftfsm.EncodePublish(encoded, records...)
	b.class().mark(command)
	return command
}

// class returns the most urgent class of the pieces.
func (b *batch) class() (c class) {
	for _, p := range b.pieces {
		c = max(c, p.class)
	}
	return c
}

// limits returns the limits of all records, or nil for events of which none has any.
func (b *batch) limits() (all meter.Limits) {
	if !slices.ContainsFunc(b.pieces, func(p *Piece) bool { return len(p.limits) > 0 || p.isHolds() }) {
		return nil
	}
	for _, p := range b.pieces {
		all = append(all, p.limits...)
		// Limits are matched with records by their order, so each event without any needs an empty
		// list.
		for i := 0; len(p.limits) == 0 && i < p.events; i++ {
			all = all.Append(nil)
		}
	}
	return all
}

// NewReceipts returns a receipt for each event, with its key but without an outcome. It copies the
// keys, because the events' own strings would keep the whole request in memory.
func NewReceipts(events []oncelog.Event) []oncelog.Receipt {
	size := 0
	for i := range events {
		size += len(events[i].Topic) + len(events[i].EventID)
	}
	var keys strings.Builder
	// All keys share this one allocation.
	keys.Grow(size)
	keep := func(s string) string {
		start := keys.Len()
		keys.WriteString(s)
		return keys.String()[start:]
	}
	receipts := make([]oncelog.Receipt, len(events))
	for i := range events {
		receipts[i].Key = oncelog.Key{Topic: keep(events[i].Topic), EventID: keep(events[i].EventID)}
	}
	return receipts
}

// SetOutcome writes the outcome of an event into its receipt.
func SetOutcome(r *oncelog.Receipt, o store.Outcome) {
	r.Status, r.ID = oncelog.Stored, o.ID
	if o.Duplicate {
		r.Status, r.Conflict, r.Erased = oncelog.Duplicate, o.Conflict, o.Erased
	}
	if o.IsRefused() {
		r.Status = oncelog.Refused
	}
}
