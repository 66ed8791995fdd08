package history

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

// at returns an operation on a key that started and ended at the given times, in seconds.
func at(call, back int, what Request, answer Outcome, key string, id uint64) Operation {
	return Operation{
		Request: what, Outcome: answer, ID: id, Key: oncelog.Key{Topic: "t", EventID: key}, Node: "n1",
		Call: time.Duration(call) * time.Second, Back: time.Duration(back) * time.Second,
	}
}

// of returns the same operation with another payload.
func (o Operation) of(payload byte) Operation {
	o.Payload = payload
	return o
}

// withConflict returns the same operation with a conflict in its response.
func (o Operation) withConflict() Operation {
	o.Conflict = true
	return o
}

// counts returns a read of the counters.
func counts(call, back int, node string, c oncelog.Consistency, index, received, unique uint64) Operation {
	o := at(call, back, AskStats, Counted, "", 0)
	o.Node, o.Consistency = node, c
	o.Stats = &oncelog.Stats{AppliedIndex: index, Received: received, Unique: unique, Duplicates: received - unique, Digest: fmt.Sprint(index)}
	return o
}

func TestHistoriesOfALog(t *testing.T) {
	t.Parallel()
	for name, ops := range map[string][]Operation{
		"nothing": nil,
		"a second attempt is a duplicate": {
			at(0, 1, AskPublish, Stored, "a", 1), at(2, 3, AskPublish, Duplicate, "a", 1), at(4, 5, AskRead, Found, "a", 1),
		},
		"of two at once, either is stored": {
			at(0, 5, AskPublish, Duplicate, "a", 1), at(1, 3, AskPublish, Stored, "a", 1),
		},
		"a read beside a publication may miss it": {
			at(0, 5, AskPublish, Stored, "a", 1), at(1, 2, AskRead, Absent, "a", 0), at(3, 4, AskRead, Found, "a", 1),
		},
		"an unknown outcome may come true": {
			at(0, 1, AskPublish, Unknown, "a", 0), at(2, 3, AskRead, Absent, "a", 0), at(4, 5, AskPublish, Duplicate, "a", 1),
		},
		"an unknown outcome may stay without effect": {
			at(0, 1, AskPublish, Unknown, "a", 0), at(2, 3, AskPublish, Stored, "a", 1), at(4, 5, AskPublish, Duplicate, "a", 1),
		},
		"of unknown outcomes, either payload may be the first": {
			at(0, 1, AskPublish, Unknown, "a", 0).of(1), at(0, 1, AskPublish, Unknown, "a", 0).of(2),
			at(2, 3, AskPublish, Duplicate, "a", 1).of(1).withConflict(), at(4, 5, AskRead, Found, "a", 1).of(2),
		},
		"a failed read says nothing": {
			at(0, 1, AskPublish, Stored, "a", 1), at(2, 3, AskRead, NoAnswer, "a", 0),
		},
		"counts": {
			at(0, 1, AskPublish, Stored, "a", 1), counts(2, 3, "n1", oncelog.Linearizable, 5, 1, 1),
			at(4, 5, AskPublish, Duplicate, "a", 1), counts(6, 7, "n2", oncelog.Stale, 5, 1, 1), counts(6, 7, "n1", oncelog.Linearizable, 6, 2, 1),
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			require.Nil(t, Check(ops))
		})
	}
}

func TestHistoriesThatNoLogCanHave(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		ops  []Operation
		says string
	}{
		"stored twice": {[]Operation{
			at(0, 1, AskPublish, Stored, "a", 1), at(2, 3, AskPublish, Stored, "a", 2),
		}, "t/a"},
		"stored twice at once": {[]Operation{
			at(0, 3, AskPublish, Stored, "a", 1), at(1, 3, AskPublish, Stored, "a", 1),
		}, "t/a"},
		"a stale read after a stored event": {[]Operation{
			at(0, 1, AskPublish, Stored, "a", 1), at(2, 3, AskRead, Absent, "a", 0),
		}, "t/a"},
		"a stale read after a read": {[]Operation{
			at(0, 9, AskPublish, Stored, "a", 1), at(1, 2, AskRead, Found, "a", 1), at(3, 4, AskRead, Absent, "a", 0),
		}, "t/a"},
		"a duplicate of another id": {[]Operation{
			at(0, 1, AskPublish, Stored, "a", 1), at(2, 3, AskPublish, Duplicate, "a", 2),
		}, "t/a"},
		"a read of another id": {[]Operation{
			at(0, 1, AskPublish, Stored, "a", 1), at(2, 3, AskRead, Found, "a", 7),
		}, "t/a"},
		"a duplicate of nothing": {[]Operation{
			at(0, 1, AskPublish, Duplicate, "a", 1), at(2, 3, AskPublish, Stored, "a", 1),
		}, "t/a"},
		"an acknowledged event is lost": {[]Operation{
			at(0, 1, AskPublish, Stored, "a", 1), at(2, 3, AskPublish, Duplicate, "a", 1), at(8, 9, AskRead, Absent, "a", 0),
		}, "t/a"},
		"an unknown outcome comes true and is lost": {[]Operation{
			at(0, 1, AskPublish, Unknown, "a", 0), at(2, 3, AskRead, Found, "a", 1), at(4, 5, AskRead, Absent, "a", 0),
		}, "t/a"},
		"an unknown outcome comes true before it was asked for": {[]Operation{
			at(0, 1, AskRead, Found, "a", 1), at(2, 3, AskPublish, Unknown, "a", 0),
		}, "t/a"},
		"what was not applied is there": {[]Operation{
			at(0, 1, AskPublish, NotApplied, "a", 0), at(2, 3, AskRead, Found, "a", 1),
		}, "t/a"},
		"the second payload is kept": {[]Operation{
			at(0, 1, AskPublish, Stored, "a", 1).of(1), at(2, 3, AskPublish, Duplicate, "a", 1).of(2).withConflict(), at(4, 5, AskRead, Found, "a", 1).of(2),
		}, "t/a"},
		"a conflict of equals": {[]Operation{
			at(0, 1, AskPublish, Stored, "a", 1), at(2, 3, AskPublish, Duplicate, "a", 1).withConflict(),
		}, "t/a"},
		"a conflict is not told": {[]Operation{
			at(0, 1, AskPublish, Stored, "a", 1).of(1), at(2, 3, AskPublish, Duplicate, "a", 1).of(2),
		}, "t/a"},
		"an id for two keys": {[]Operation{
			at(0, 1, AskPublish, Stored, "a", 1), at(2, 3, AskPublish, Stored, "b", 1),
		}, "an id is not greater"},
		"ids against the order of time": {[]Operation{
			at(0, 1, AskPublish, Stored, "a", 2), at(2, 3, AskPublish, Stored, "b", 1),
		}, "an id is not greater"},
		"a count without what was read": {[]Operation{
			at(0, 1, AskPublish, Unknown, "a", 0), at(2, 3, AskRead, Found, "a", 1), counts(4, 5, "n1", oncelog.Linearizable, 5, 0, 0),
		}, "a count leaves out an id"},
		"a count steps back": {[]Operation{
			at(0, 9, AskPublish, Stored, "a", 1), counts(1, 2, "n1", oncelog.Stale, 5, 1, 1), counts(4, 5, "n2", oncelog.Linearizable, 4, 0, 0),
		}, "a count leaves out an id"},
		"more received than sent": {[]Operation{
			at(0, 1, AskPublish, Stored, "a", 1), counts(2, 3, "n1", oncelog.Stale, 5, 2, 1),
		}, "2 received of 1 sent"},
		"less received than acknowledged": {[]Operation{
			at(0, 1, AskPublish, Stored, "a", 1), at(1, 2, AskPublish, Duplicate, "a", 1), counts(3, 4, "n1", oncelog.Linearizable, 5, 1, 1),
		}, "1 received after 2 were acknowledged"},
		"two digests of one index": {[]Operation{
			at(0, 9, AskPublish, Stored, "a", 1), counts(1, 2, "n1", oncelog.Stale, 5, 1, 1), counts(1, 2, "n2", oncelog.Stale, 5, 0, 0),
		}, "one index"},
		"a stale read steps back": {[]Operation{
			at(0, 9, AskPublish, Stored, "a", 1), counts(1, 2, "n1", oncelog.Stale, 5, 1, 1), counts(3, 4, "n1", oncelog.Stale, 4, 0, 0),
		}, "a node steps back"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			broken := Check(c.ops)
			require.NotNil(t, broken)
			require.ErrorContains(t, broken, c.says)
		})
	}
}

// The history of a simulated log must pass, even if some responses are lost. With a single wrong
// response, it must fail.
func TestHistoriesOfASimulatedLog(t *testing.T) {
	t.Parallel()
	for seed := range uint64(60) {
		ops := simulate(rand.New(rand.NewPCG(seed, 0)))
		require.Nil(t, Check(ops), "seed %d", seed)
		for i := range ops {
			lie := ops[i]
			switch lie.Outcome {
			case Duplicate, Found:
				lie.ID++
			case Absent:
				lie.Outcome, lie.ID = Found, 1<<40
			default:
				continue
			}
			honest := ops[i]
			ops[i] = lie
			require.NotNil(t, Check(ops), "seed %d, %s in place of %s", seed, lie, honest)
			ops[i] = honest
		}
	}
}

// simulate sends random requests to a log with a few keys. Each request takes effect at some time
// between its start and its response, and some responses are lost. At the end, simulate reads all
// keys.
func simulate(random *rand.Rand) []Operation {
	const questions, keys, overlap = 60, 4, 5 * time.Second
	log := make(map[string]Operation)
	ops := make([]Operation, 0, questions)
	for i := range questions {
		moment := time.Duration(i) * time.Second
		o := Operation{
			Client: i, Request: AskPublish, Payload: byte(random.IntN(2)), Key: oncelog.Key{Topic: "t", EventID: fmt.Sprint(random.IntN(keys))},
			Call: moment - time.Duration(random.Int64N(int64(overlap))),
			Back: moment + 1 + time.Duration(random.Int64N(int64(overlap-1))),
		}
		first, present := log[o.Key.EventID]
		lost, reads := random.IntN(5) == 0, random.IntN(2) == 0
		switch {
		case reads && !present:
			o.Request, o.Outcome = AskRead, Absent
		case reads:
			o.Request, o.Outcome, o.ID, o.Payload = AskRead, Found, first.ID, first.Payload
		case present:
			o.Outcome, o.ID, o.Conflict = Duplicate, first.ID, first.Payload != o.Payload
		default:
			o.Outcome, o.ID = Stored, uint64(len(log))+1
			log[o.Key.EventID] = o
		}
		switch {
		case lost && reads:
			o.Outcome, o.ID = NoAnswer, 0
		case lost:
			o.Outcome, o.ID, o.Conflict = Unknown, 0, false
		}
		ops = append(ops, o)
	}
	end := questions*time.Second + overlap
	for key, first := range log {
		o := Operation{Request: AskRead, Outcome: Found, ID: first.ID, Payload: first.Payload, Key: oncelog.Key{Topic: "t", EventID: key}, Call: end, Back: end + 1}
		ops = append(ops, o)
	}
	return ops
}
