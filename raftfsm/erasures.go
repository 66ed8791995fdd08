package raftfsm

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/consumer"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// These limits are part of the log's format. The limits of the API are in package oncelog.
const (
	maxErased      = 10_000_000
	recentErasures = 100
	// MaxErasureEvents is the maximum length of [ErasurePlan.Events].
	MaxErasureEvents = 100_000
)

// ErrTooManyErased means that a batch would result in more than 10,000,000 erased events. The batch
// changes nothing.
var ErrTooManyErased = errors.New("a cluster can erase 10,000,000 events over its life")

// ErasurePlan is an [oncelog.Erasure] after the node that received it has looked up its events.
type ErasurePlan struct {
	// Events is the result of [store.Store.PlanErasure].
	Events []store.ErasedEvent
	// Expired also purges the remains of all events that retention has removed.
	Expired bool
	// By and Reason are cut off after 255 bytes.
	By, Reason string
}

// NewErasure returns the operation that erases events. Its result is the number of events that were
// still there. Its argument is:
//
//	u8            1 for Expired, else 0
//	2 × text      By and Reason, each after its length as a u8
//	n × u64, u32  the position and the topic id of each event, sorted by position
func NewErasure(e ErasurePlan) Operation {
	argument := []byte{0}
	if e.Expired {
		argument[0] = 1
	}
	argument = appendText(appendText(argument, e.By), e.Reason)
	return Operation{Code: EraseEvents, Argument: append(argument, encodeList(e.Events)...)}
}

// NewErasureNote returns an erasure of no events. It adds what was done to [Erasures.Recent], in front of
// the reason, and purges all holds and refused events from the Raft logs.
func NewErasureNote(what, by, reason string) Operation {
	if reason != "" {
		what += "; " + reason
	}
	whole := strings.ToValidUTF8(what[:min(len(what), oncelog.MaxErasureReasonBytes)], "") // no half of a character
	return NewErasure(ErasurePlan{By: by, Reason: whole})
}

func decodeErasure(argument []byte) (e ErasurePlan, err error) {
	if len(argument) == 0 || argument[0] > 1 {
		return e, errors.New("an erasure without valid flags")
	}
	e.Expired = argument[0] == 1
	rest, err := decodeTexts(argument[1:], &e.By, &e.Reason)
	if err != nil {
		return e, err
	}
	if e.Events, err = decodeList[store.ErasedEvent](rest); err != nil {
		return e, err
	}
	if len(e.Events) > MaxErasureEvents {
		return e, fmt.Errorf("an erasure of %d events", len(e.Events))
	}
	last := uint64(0)
	for _, event := range e.Events {
		if event.ID <= last {
			return e, fmt.Errorf("an erasure of event %d after event %d", event.ID, last)
		}
		last = event.ID
	}
	return e, nil
}

// requestedErasure returns what a person has asked an EraseEvents to erase, so that they can repeat it in another log.
//
// With Expired, an entry of 0.14.0 also has the dead letters and failing events that retention has removed. Nobody has named those, and the
// other log may still have them. They look like removed events that the person has named, so all of these are doubtful.
func (o *Operation) requestedErasure() (e oncelog.Erasure, doubtful []uint64) {
	plan, _ := decodeErasure(o.Argument) // check has accepted it
	e = oncelog.Erasure{Expired: plan.Expired, Reason: plan.Reason}
	for _, event := range plan.Events {
		if plan.Expired && isRemoved(event) {
			doubtful = append(doubtful, event.ID)
		} else {
			e.IDs = append(e.IDs, event.ID)
		}
	}
	return e, doubtful
}

func isRemoved(e store.ErasedEvent) bool { return e.Topic == store.RemovedTopic }

// appendText appends up to 255 bytes of a text, after their number as a u8.
func appendText(dst []byte, text string) []byte {
	text = text[:min(len(text), 255)]
	return append(append(dst, byte(len(text))), text...)
}

// decodeTexts decodes what appendText has appended for each of the texts.
func decodeTexts(data []byte, texts ...*string) (rest []byte, err error) {
	for _, text := range texts {
		if len(data) == 0 || len(data) <= int(data[0]) {
			return nil, errors.New("a text is cut off")
		}
		end := 1 + int(data[0])
		*text = string(data[1:end])
		data = data[end:]
	}
	return data, nil
}

// Erasures describes the erasures of the log, except which events they erased. The store knows
// that.
type Erasures struct {
	// Index is the last entry that has started a purge, or 0. See also [FSM.PurgeDue].
	Index uint64
	// Count is the number of events that were ever erased.
	Count uint64
	// Recent contains the last requests, the newest first. It's never modified.
	Recent []oncelog.ErasureRecord
}

// metaErasures is the name of the Erasures in the store's metadata.
const metaErasures = "erasures"

// encode returns the format of the store and the digest, which is empty before the first erasure.
// Index and Count are two u64. For each request, its time in nanoseconds since 1970 and its count
// follow as two u64, and then By and Reason as in [NewErasure].
func (e *Erasures) encode() []byte {
	if e.Index == 0 {
		return nil
	}
	data := encodeList([]uint64{e.Index, e.Count})
	for _, r := range e.Recent {
		data = append(data, encodeList([]uint64{uint64(r.At.UnixNano()), r.Count})...)
		data = appendText(appendText(data, r.By), r.Reason)
	}
	return data
}

func decodeErasures(data []byte) (e Erasures, err error) {
	const twoNumbers = 16
	if len(data) < twoNumbers {
		return e, fmt.Errorf("%d bytes aren't a header", len(data))
	}
	e.Index = binary.BigEndian.Uint64(data)
	e.Count = binary.BigEndian.Uint64(data[8:])
	for data = data[twoNumbers:]; len(data) > 0; {
		if len(data) < twoNumbers {
			return e, fmt.Errorf("%d bytes aren't a request", len(data))
		}
		at := time.Unix(0, int64(binary.BigEndian.Uint64(data))).UTC()
		r := oncelog.ErasureRecord{At: at, Count: binary.BigEndian.Uint64(data[8:])}
		if data, err = decodeTexts(data[twoNumbers:], &r.By, &r.Reason); err != nil {
			return e, err
		}
		e.Recent = append(e.Recent, r)
	}
	return e, nil
}

// erase applies the argument of an EraseEvents, and returns the number of events that were still
// there. It adds the store's part of the work to step.
func (m *machine) erase(argument []byte, change *consumer.Change, step *store.Step) (count uint64) {
	e, _ := decodeErasure(argument) // check has accepted it
	request := m.erased.Erase(e.Events)
	request.Expired = e.Expired
	request.Scope = e.scope(step.Erasures)
	count = request.After.Len() - m.erased.Len()
	m.erased = request.After
	change.IsErased = request.After.Has
	change.Erase(request.IDs)

	record := oncelog.ErasureRecord{At: time.Unix(0, m.clock).UTC(), By: e.By, Reason: e.Reason, Count: count}
	older := m.erasures.Recent[:min(len(m.erasures.Recent), recentErasures-1)]
	m.erasures.Count = m.erased.Len()
	m.erasures.Recent = slices.Concat([]oncelog.ErasureRecord{record}, older)
	m.requirePurge(request, step)
	return count
}

// Erasures returns the erasures at the applied index.
func (f *FSM) Erasures() Erasures { return f.shown.Load().erasures }
