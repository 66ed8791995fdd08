package cluster

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

// checkHistory runs all checks on a history.
func checkHistory(ops []operation) *violation {
	for _, check := range []func([]operation) *violation{checkCounts, checkOrder, checkKeys, checkLimits, checkHolds} {
		if broken := check(ops); broken != nil {
			return broken
		}
	}
	return nil
}

// at returns an operation on a key that started and ended at the given times, in seconds.
func at(call, back int, what request, answer outcome, key string, id uint64) operation {
	return operation{
		request: what, outcome: answer, id: id, key: oncelog.Key{Topic: "t", EventID: key}, node: "n1",
		call: time.Duration(call) * time.Second, back: time.Duration(back) * time.Second,
	}
}

// of returns the same operation with another payload.
func (o operation) of(payload byte) operation {
	o.payload = payload
	return o
}

// withConflict returns the same operation with a conflict in its response.
func (o operation) withConflict() operation {
	o.conflict = true
	return o
}

// counts returns a read of the counters.
func counts(call, back int, node string, c oncelog.Consistency, index, received, unique uint64) operation {
	o := at(call, back, askStats, outcomeCounted, "", 0)
	o.node, o.consistency = node, c
	o.stats = &oncelog.Stats{AppliedIndex: index, Received: received, Unique: unique, Duplicates: received - unique, Digest: fmt.Sprint(index)}
	return o
}

func TestHistoriesOfALog(t *testing.T) {
	t.Parallel()
	for name, ops := range map[string][]operation{
		"nothing": nil,
		"a second attempt is a duplicate": {
			at(0, 1, askPublish, outcomeStored, "a", 1), at(2, 3, askPublish, outcomeDuplicate, "a", 1), at(4, 5, askRead, outcomeFound, "a", 1),
		},
		"of two at once, either is stored": {
			at(0, 5, askPublish, outcomeDuplicate, "a", 1), at(1, 3, askPublish, outcomeStored, "a", 1),
		},
		"a read beside a publication may miss it": {
			at(0, 5, askPublish, outcomeStored, "a", 1), at(1, 2, askRead, outcomeAbsent, "a", 0), at(3, 4, askRead, outcomeFound, "a", 1),
		},
		"an unknown outcome may come true": {
			at(0, 1, askPublish, outcomeUnknown, "a", 0), at(2, 3, askRead, outcomeAbsent, "a", 0), at(4, 5, askPublish, outcomeDuplicate, "a", 1),
		},
		"an unknown outcome may stay without effect": {
			at(0, 1, askPublish, outcomeUnknown, "a", 0), at(2, 3, askPublish, outcomeStored, "a", 1), at(4, 5, askPublish, outcomeDuplicate, "a", 1),
		},
		"of unknown outcomes, either payload may be the first": {
			at(0, 1, askPublish, outcomeUnknown, "a", 0).of(1), at(0, 1, askPublish, outcomeUnknown, "a", 0).of(2),
			at(2, 3, askPublish, outcomeDuplicate, "a", 1).of(1).withConflict(), at(4, 5, askRead, outcomeFound, "a", 1).of(2),
		},
		"a failed read says nothing": {
			at(0, 1, askPublish, outcomeStored, "a", 1), at(2, 3, askRead, outcomeNoAnswer, "a", 0),
		},
		"counts": {
			at(0, 1, askPublish, outcomeStored, "a", 1), counts(2, 3, "n1", oncelog.Linearizable, 5, 1, 1),
			at(4, 5, askPublish, outcomeDuplicate, "a", 1), counts(6, 7, "n2", oncelog.Stale, 5, 1, 1), counts(6, 7, "n1", oncelog.Linearizable, 6, 2, 1),
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			require.Nil(t, checkHistory(ops))
		})
	}
}

func TestHistoriesThatNoLogCanHave(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		ops  []operation
		says string
	}{
		"stored twice": {[]operation{
			at(0, 1, askPublish, outcomeStored, "a", 1), at(2, 3, askPublish, outcomeStored, "a", 2),
		}, "t/a"},
		"stored twice at once": {[]operation{
			at(0, 3, askPublish, outcomeStored, "a", 1), at(1, 3, askPublish, outcomeStored, "a", 1),
		}, "t/a"},
		"a stale read after a stored event": {[]operation{
			at(0, 1, askPublish, outcomeStored, "a", 1), at(2, 3, askRead, outcomeAbsent, "a", 0),
		}, "t/a"},
		"a stale read after a read": {[]operation{
			at(0, 9, askPublish, outcomeStored, "a", 1), at(1, 2, askRead, outcomeFound, "a", 1), at(3, 4, askRead, outcomeAbsent, "a", 0),
		}, "t/a"},
		"a duplicate of another id": {[]operation{
			at(0, 1, askPublish, outcomeStored, "a", 1), at(2, 3, askPublish, outcomeDuplicate, "a", 2),
		}, "t/a"},
		"a read of another id": {[]operation{
			at(0, 1, askPublish, outcomeStored, "a", 1), at(2, 3, askRead, outcomeFound, "a", 7),
		}, "t/a"},
		"a duplicate of nothing": {[]operation{
			at(0, 1, askPublish, outcomeDuplicate, "a", 1), at(2, 3, askPublish, outcomeStored, "a", 1),
		}, "t/a"},
		"an acknowledged event is lost": {[]operation{
			at(0, 1, askPublish, outcomeStored, "a", 1), at(2, 3, askPublish, outcomeDuplicate, "a", 1), at(8, 9, askRead, outcomeAbsent, "a", 0),
		}, "t/a"},
		"an unknown outcome comes true and is lost": {[]operation{
			at(0, 1, askPublish, outcomeUnknown, "a", 0), at(2, 3, askRead, outcomeFound, "a", 1), at(4, 5, askRead, outcomeAbsent, "a", 0),
		}, "t/a"},
		"an unknown outcome comes true before it was asked for": {[]operation{
			at(0, 1, askRead, outcomeFound, "a", 1), at(2, 3, askPublish, outcomeUnknown, "a", 0),
		}, "t/a"},
		"what was not applied is there": {[]operation{
			at(0, 1, askPublish, outcomeNotApplied, "a", 0), at(2, 3, askRead, outcomeFound, "a", 1),
		}, "t/a"},
		"the second payload is kept": {[]operation{
			at(0, 1, askPublish, outcomeStored, "a", 1).of(1), at(2, 3, askPublish, outcomeDuplicate, "a", 1).of(2).withConflict(), at(4, 5, askRead, outcomeFound, "a", 1).of(2),
		}, "t/a"},
		"a conflict of equals": {[]operation{
			at(0, 1, askPublish, outcomeStored, "a", 1), at(2, 3, askPublish, outcomeDuplicate, "a", 1).withConflict(),
		}, "t/a"},
		"a conflict is not told": {[]operation{
			at(0, 1, askPublish, outcomeStored, "a", 1).of(1), at(2, 3, askPublish, outcomeDuplicate, "a", 1).of(2),
		}, "t/a"},
		"an id for two keys": {[]operation{
			at(0, 1, askPublish, outcomeStored, "a", 1), at(2, 3, askPublish, outcomeStored, "b", 1),
		}, "an id is not greater"},
		"ids against the order of time": {[]operation{
			at(0, 1, askPublish, outcomeStored, "a", 2), at(2, 3, askPublish, outcomeStored, "b", 1),
		}, "an id is not greater"},
		"a count without what was read": {[]operation{
			at(0, 1, askPublish, outcomeUnknown, "a", 0), at(2, 3, askRead, outcomeFound, "a", 1), counts(4, 5, "n1", oncelog.Linearizable, 5, 0, 0),
		}, "a count leaves out an id"},
		"a count steps back": {[]operation{
			at(0, 9, askPublish, outcomeStored, "a", 1), counts(1, 2, "n1", oncelog.Stale, 5, 1, 1), counts(4, 5, "n2", oncelog.Linearizable, 4, 0, 0),
		}, "a count leaves out an id"},
		"more received than sent": {[]operation{
			at(0, 1, askPublish, outcomeStored, "a", 1), counts(2, 3, "n1", oncelog.Stale, 5, 2, 1),
		}, "2 received of 1 sent"},
		"less received than acknowledged": {[]operation{
			at(0, 1, askPublish, outcomeStored, "a", 1), at(1, 2, askPublish, outcomeDuplicate, "a", 1), counts(3, 4, "n1", oncelog.Linearizable, 5, 1, 1),
		}, "1 received after 2 were acknowledged"},
		"two digests of one index": {[]operation{
			at(0, 9, askPublish, outcomeStored, "a", 1), counts(1, 2, "n1", oncelog.Stale, 5, 1, 1), counts(1, 2, "n2", oncelog.Stale, 5, 0, 0),
		}, "one index"},
		"a stale read steps back": {[]operation{
			at(0, 9, askPublish, outcomeStored, "a", 1), counts(1, 2, "n1", oncelog.Stale, 5, 1, 1), counts(3, 4, "n1", oncelog.Stale, 4, 0, 0),
		}, "a node steps back"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			broken := checkHistory(c.ops)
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
		require.Nil(t, checkHistory(ops), "seed %d", seed)
		for i := range ops {
			lie := ops[i]
			switch lie.outcome {
			case outcomeDuplicate, outcomeFound:
				lie.id++
			case outcomeAbsent:
				lie.outcome, lie.id = outcomeFound, 1<<40
			default:
				continue
			}
			honest := ops[i]
			ops[i] = lie
			require.NotNil(t, checkHistory(ops), "seed %d, %s in place of %s", seed, lie, honest)
			ops[i] = honest
		}
	}
}

// simulate sends random requests to a log with a few keys. Each request takes effect at some time
// between its start and its response, and some responses are lost. At the end, simulate reads all
// keys.
func simulate(random *rand.Rand) []operation {
	const questions, keys, overlap = 60, 4, 5 * time.Second
	log := make(map[string]operation)
	ops := make([]operation, 0, questions)
	for i := range questions {
		moment := time.Duration(i) * time.Second
		o := operation{
			client: i, request: askPublish, payload: byte(random.IntN(2)), key: oncelog.Key{Topic: "t", EventID: fmt.Sprint(random.IntN(keys))},
			call: moment - time.Duration(random.Int64N(int64(overlap))),
			back: moment + 1 + time.Duration(random.Int64N(int64(overlap-1))),
		}
		first, present := log[o.key.EventID]
		lost, reads := random.IntN(5) == 0, random.IntN(2) == 0
		switch {
		case reads && !present:
			o.request, o.outcome = askRead, outcomeAbsent
		case reads:
			o.request, o.outcome, o.id, o.payload = askRead, outcomeFound, first.id, first.payload
		case present:
			o.outcome, o.id, o.conflict = outcomeDuplicate, first.id, first.payload != o.payload
		default:
			o.outcome, o.id = outcomeStored, uint64(len(log))+1
			log[o.key.EventID] = o
		}
		switch {
		case lost && reads:
			o.outcome, o.id = outcomeNoAnswer, 0
		case lost:
			o.outcome, o.id, o.conflict = outcomeUnknown, 0, false
		}
		ops = append(ops, o)
	}
	end := questions*time.Second + overlap
	for key, first := range log {
		o := operation{request: askRead, outcome: outcomeFound, id: first.id, payload: first.payload, key: oncelog.Key{Topic: "t", EventID: key}, call: end, back: end + 1}
		ops = append(ops, o)
	}
	return ops
}
