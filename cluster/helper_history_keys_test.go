package cluster

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/oncelog/oncelog"
)

// keyState is the state of one key in the log. id is 0 while it's unknown, because the event was
// stored but no response has included its id.
type keyState struct {
	present bool
	refused bool
	id      uint64
	payload byte
	// holder was granted the last hold, and hasn't released it. From until on, the hold may have ended.
	holder string
	until  time.Duration
}

// keyModel models the log for a single key: the key is absent until an event is published, and then
// stays present. Once an event is refused, its key stays absent. checkLimits checks the reason. An
// absent key has at most one holder at a time.
var keyModel = porcupine.Model{
	Init: func() any { return keyState{} },
	Step: func(state, input, _ any) (bool, any) {
		return state.(keyState).after(input.(operation))
	},
	DescribeOperation: func(input, _ any) string { return input.(operation).String() },
	DescribeState:     func(state any) string { return fmt.Sprintf("%+v", state) },
}

// after reports whether an operation could have had its outcome in state s, and returns the state
// after the operation.
func (s keyState) after(o operation) (bool, keyState) {
	switch o.outcome {
	case outcomeStored:
		return !s.present && !s.refused, keyState{present: true, id: o.id, payload: o.payload}
	case outcomeRefused:
		return !s.present, keyState{refused: true}
	case outcomeUnknown:
		// If the request had no effect, that's the same as if it took effect after all others.
		if s.present || s.refused {
			return true, s
		}
		return true, keyState{present: true, payload: o.payload}
	case outcomeDuplicate:
		ok := s.is(o.id) && o.conflict == (o.payload != s.payload)
		return ok, keyState{present: true, id: o.id, payload: s.payload}
	case outcomeFound:
		return s.is(o.id) && o.payload == s.payload, keyState{present: true, id: o.id, payload: s.payload}
	case outcomeAbsent:
		return !s.present, s
	case outcomePaid:
		return s.is(o.id), keyState{present: true, id: o.id, payload: s.payload}
	case outcomeGranted, outcomeNoRoom, outcomeTaken:
		return s.afterHold(o)
	case outcomeReleased:
		if s.holder == o.holder {
			return true, keyState{}
		}
	case outcomeNotApplied, outcomeNoAnswer, outcomeCounted, outcomeTotal:
	}
	return true, s
}

func (s keyState) is(id uint64) bool { return s.present && (s.id == id || s.id == 0) }

// violation is a part of a history that a correct log can't produce.
type violation struct {
	says string
	ops  []operation
	// shown is porcupine's visualization, or nil.
	shown *porcupine.LinearizationInfo
}

func (v *violation) Error() string {
	text := "not linearizable: " + v.says
	for _, o := range v.ops {
		text += "\n  " + o.String()
	}
	return text
}

// visualize writes a web page that shows the violation. It does nothing unless porcupine has found it.
func (v *violation) visualize(path string) error {
	if v.shown == nil {
		return nil
	}
	return porcupine.VisualizePath(keyModel, *v.shown, path)
}

// searchTime limits the search for an order of one key's operations. It usually takes milliseconds.
const searchTime = time.Minute

// checkKeys searches for an order of each key's operations that explains every response and agrees
// with the times of requests and responses.
func checkKeys(ops []operation) *violation {
	byKey := make(map[oncelog.Key][]operation)
	for _, o := range ops {
		hasKey := o.request != askStats && o.request != askTotal
		if hasKey && o.outcome != outcomeNotApplied && o.outcome != outcomeNoAnswer {
			byKey[o.key] = append(byKey[o.key], o)
		}
	}
	for _, key := range slices.SortedFunc(maps.Keys(byKey), compareKeys) {
		timeline := timelineOf(byKey[key])
		result, info := porcupine.CheckOperationsVerbose(keyModel, timeline, searchTime)
		if result == porcupine.Ok {
			continue
		}
		says := fmt.Sprintf("%s/%s", key.Topic, key.EventID)
		if result == porcupine.Unknown {
			says += " could not be decided"
		}
		return &violation{says: says, ops: byKey[key], shown: &info}
	}
	return nil
}

func compareKeys(a, b oncelog.Key) int {
	return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.EventID, b.EventID))
}

// timelineOf converts one key's operations for porcupine. An operation with an unknown outcome has
// no end. If several such operations have the same payload, timelineOf only keeps the first,
// because it can have every effect that a later one can have. Holds and releases with an unknown outcome
// would make the search exponential, so they only loosen the bounds of the other holds.
func timelineOf(ops []operation) []porcupine.Operation {
	var timeline []porcupine.Operation
	open := make(map[byte]operation)
	for _, o := range withBounds(ops) {
		if o.outcome != outcomeUnknown {
			timeline = append(timeline, porcupine.Operation{ClientId: o.client, Input: o, Call: int64(o.call), Return: int64(o.back)})
			continue
		}
		if first, ok := open[o.payload]; o.request == askPublish && (!ok || o.call < first.call) {
			open[o.payload] = o
		}
	}
	for _, o := range open {
		timeline = append(timeline, porcupine.Operation{ClientId: o.client, Input: o, Call: int64(o.call), Return: math.MaxInt64})
	}
	return timeline
}
